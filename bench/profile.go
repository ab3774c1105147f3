package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// pprofAddress returns the HTTP address on which Mini Kafka serves profiles.
func (n *node) pprofAddress() string { return localAddress(n.port + 2) }

// startProfiles starts a CPU profile of each node for the trial's duration, if -profile is set. The
// returned function waits for them.
func (t *trial) startProfiles() (wait func() error) {
	errs := make([]error, len(t.cluster.nodes))
	var wg sync.WaitGroup
	for i, n := range t.cluster.nodes {
		if t.profile != "" && !isKafka(t.target) {
			wg.Go(func() { errs[i] = t.downloadProfile(n) })
		}
	}
	return func() error {
		wg.Wait()
		return errors.Join(errs...)
	}
}

func (t *trial) downloadProfile(n *node) error {
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%.0f", n.pprofAddress(), math.Ceil(t.duration.Seconds()))
	resp, err := (&http.Client{Timeout: t.duration + trialTimeout}).Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("failed to download %s: HTTP %s", url, resp.Status)
	}
	profile, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, os.MkdirAll(t.profile, 0o755)); err != nil {
		return err
	}
	name := fmt.Sprintf("%s-%s-%d.prof", strings.ReplaceAll(t.row.name, "/", "-"), t.target, n.id)
	return os.WriteFile(filepath.Join(t.profile, name), profile, 0o644)
}
