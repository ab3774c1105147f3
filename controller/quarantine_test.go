package controller

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/vfs"
	"minikafka/metadata"
)

// forEachReadError calls start with a copy of disk once for each read that it makes in the metadata log.
// From that read on, the file is unreadable until the log is quarantined. start reports whether it failed.
// forEachReadError returns the number of failed starts and of quarantined logs.
func forEachReadError(t *testing.T, disk *vfs.Mem, start func(vfs.FS) bool) (failures, quarantines int) {
	t.Helper()
	for nth := 1; ; nth++ {
		unreadable, isQuarantined := "", false
		clone := disk.CrashClone(vfs.CrashOptions{Unsynced: vfs.KeepAll})
		if start(vfs.Faulty(clone, func(op vfs.Op, name string, n int) error {
			isQuarantined = isQuarantined || op == vfs.OpRename && strings.HasSuffix(name, ".damaged")
			if op != vfs.OpRead || isQuarantined || !strings.HasPrefix(name, logDir) {
				return nil
			}
			if n >= nth && unreadable == "" {
				unreadable = name
			}
			if name == unreadable {
				return syscall.EIO
			}
			return nil
		})) {
			failures++
		}
		if unreadable == "" {
			require.False(t, isQuarantined, "an intact log was quarantined")
			return failures, quarantines
		}
		if isQuarantined {
			quarantines++
		}
	}
}

func TestObserverSurvivesEachReadErrorAtStartup(t *testing.T) {
	_, quarantines := forEachReadError(t, newObserverDir(t, threeVoters()), func(fsys vfs.FS) bool {
		ob, err := newObserver(t.Context(), testOptions(t, fsys), nil)
		require.NoError(t, err)
		ob.stop()
		require.NoError(t, ob.log.Close())
		return false
	})
	require.Positive(t, quarantines)
}

func threeVoters() voterSet {
	return voterSet{
		newVoter(1, metadata.UUID{7}, nil), newVoter(2, metadata.UUID{8}, nil), newVoter(3, metadata.UUID{9}, nil),
	}
}

// startVoter prepares voter 1 of a static quorum as a broker does, and reports whether that failed. Each
// peer responds as voter 2. If it has no leader, the wait for one is canceled.
func startVoter(t *testing.T, fsys vfs.FS, hasLeader bool) (failed bool) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o := testOptions(t, fsys)
	o.Config = config.New(map[string]string{"controller.quorum.voters": "1@a:9093,2@b:9093,3@c:9093"})
	o.syncRequest = func(string, kmsg.Request) (kmsg.Response, error) {
		if !hasLeader {
			cancel()
		}
		data, err := json.Marshal(peerHandshake{
			ClusterID: o.ClusterID, Node: threeVoters()[1], Voters: threeVoters(), EndOffset: 100, HasLeader: hasLeader,
		})
		return &kmsg.EnvelopeResponse{ResponseData: data}, err
	}
	var c *Controller
	inspection, err := InspectOrReplace(ctx, o, o.ClusterID)
	if o.Inspected = inspection; err == nil {
		c, inspection, err = prepareOrReplace(ctx, o)
	}
	if err != nil {
		require.ErrorIs(t, err, syscall.EIO)
		return true
	}
	entries, err := fsys.ReadDir(o.Dir)
	require.NoError(t, err)
	isQuarantined := slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return strings.HasSuffix(e.Name(), ".damaged")
	})
	// A node that needs to bootstrap learns from its peers that it must not vote yet.
	require.Equal(t, isQuarantined, inspection.needsBootstrap())
	require.True(t, c.isMultiVoter(inspection))
	require.NoError(t, c.replica.log.Close())
	return false
}

func TestVoterReplacesUnreadableLogOnlyIfQuorumHasLeader(t *testing.T) {
	disk := newObserverDir(t, threeVoters())
	ids, err := listSnapshots(disk, logDir)
	require.NoError(t, err)
	require.NoError(t, raftIndexFile{Index: 5}.write(disk, logDir, ids[len(ids)-1]))

	failures, replaced := forEachReadError(t, disk, func(fsys vfs.FS) bool { return startVoter(t, fsys, true) })
	require.Zero(t, failures)
	require.Positive(t, replaced)

	failures, quarantines := forEachReadError(t, disk, func(fsys vfs.FS) bool { return startVoter(t, fsys, false) })
	require.Equal(t, replaced, failures)
	require.Zero(t, quarantines)
}

// A voter may start during an election, which its own exit has caused.
func TestVoterWithoutRaftIndexWaitsForLeader(t *testing.T) {
	for _, electsLeader := range []bool{true, false} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o := testOptions(t, newObserverDir(t, threeVoters()))
		o.Config = config.New(map[string]string{"controller.quorum.voters": "1@a:9093,2@b:9093,3@c:9093"})
		var probes atomic.Int32
		o.syncRequest = func(string, kmsg.Request) (kmsg.Response, error) {
			// Each round probes at most three addresses.
			isElectionOver := probes.Add(1) > 3
			if isElectionOver && !electsLeader {
				cancel()
			}
			data, err := json.Marshal(peerHandshake{
				ClusterID: o.ClusterID, Node: threeVoters()[1], Voters: threeVoters(), EndOffset: 100,
				HasLeader: isElectionOver && electsLeader,
			})
			return &kmsg.EnvelopeResponse{ResponseData: data}, err
		}
		inspection, err := InspectOrReplace(ctx, o, o.ClusterID)
		require.NoError(t, err)
		require.Equal(t, electsLeader, inspection.needsBootstrap(), "whether the log was quarantined")
	}
}

// A peer that has missed the addition of a third voter may also have missed committed records.
func TestVoterTrustsLeaderlessPeerOnlyIfBothLogsHaveTwoVoters(t *testing.T) {
	twoVoters := threeVoters()[:2]
	for _, local := range []voterSet{twoVoters, threeVoters()} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o := testOptions(t, newObserverDir(t, local))
		o.Config = config.New(map[string]string{
			"process.roles":                       "controller",
			"controller.quorum.bootstrap.servers": "a:9093,b:9093",
		})
		var probes atomic.Int32
		o.syncRequest = func(string, kmsg.Request) (kmsg.Response, error) {
			if probes.Add(1) > 2 { // The second round has begun.
				cancel()
			}
			data, err := json.Marshal(peerHandshake{
				ClusterID: o.ClusterID, Node: twoVoters[1], Voters: twoVoters, EndOffset: 100,
			})
			return &kmsg.EnvelopeResponse{ResponseData: data}, err
		}
		inspection, err := InspectOrReplace(ctx, o, o.ClusterID)
		require.NoError(t, err)
		require.Equal(t, len(local) == 2, inspection.needsBootstrap(), "quarantine with %d local voters", len(local))
	}
}

func TestSoleVoterKeepsUnreadableLog(t *testing.T) {
	disk := newDataDir(t)
	require.NoError(t, openController(t, testOptions(t, disk)).Close())
	failures, quarantines := forEachReadError(t, disk, func(fsys vfs.FS) bool {
		o := testOptions(t, fsys)
		o.Config = config.New(map[string]string{"controller.quorum.bootstrap.servers": "a:1,b:1"})
		o.syncRequest = func(string, kmsg.Request) (kmsg.Response, error) {
			t.Error("a sole voter has no peer that could replace its log")
			return nil, errors.ErrUnsupported
		}
		c, _, err := prepareOrReplace(t.Context(), o)
		if err == nil {
			require.NoError(t, c.replica.log.Close())
		}
		return err != nil
	})
	require.Positive(t, failures)
	require.Zero(t, quarantines)
}
