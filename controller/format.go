package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/internal/server/metadata"
	"minikafka/logstore"
)

// bootstrapFeatures returns the default feature records with the given levels overridden. As with
// `storage format --feature`, metadata.version cannot be overridden and level 0 disables a feature.
func bootstrapFeatures(levels map[string]int16) ([]metadata.Record, error) {
	known := map[string]bool{}
	records := slices.DeleteFunc(fsm.DefaultFeatures(), func(r metadata.Record) bool {
		f := r.(*metadata.FeatureLevelRecord)
		if featureLevel, ok := levels[f.Name]; ok && f.Name != metadata.MetadataVersion {
			known[f.Name] = true
			f.FeatureLevel = featureLevel
		}
		return f.FeatureLevel == 0
	})

	for name, featureLevel := range levels {
		if !known[name] {
			return nil, fmt.Errorf("feature %s cannot be set for a new cluster", name)
		}
		if featureLevel < 0 {
			return nil, fmt.Errorf("feature %s cannot have level %d: the level must not be negative",
				name, featureLevel)
		}
		if err := metadata.CheckFeature(name, featureLevel); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// Format writes the bootstrap snapshot (end offset 0) to an empty directory, as `storage format`
// does, and leaves a formatted directory unchanged. With o.Predecessors it takes over their log
// instead.
//
// The voter set is o.InitialVoters if given, and otherwise only this node. Unless o.Standalone is
// set, it is omitted when controller.quorum.voters is configured (kraft.version 0) or the node
// joins an existing quorum.
func (f *Inspection) Format(o Options) error {
	if len(o.Predecessors) > 0 {
		return f.takeOverMetadataLog(o)
	}
	records, err := f.bootstrapRecords(o)
	if err != nil {
		return err
	}
	if isFormatted := len(records) > 0 || !f.empty; isFormatted {
		return nil
	}

	records, err = bootstrapFeatures(o.Features)
	if err != nil {
		return err
	}
	for _, c := range o.Credentials {
		records = append(records, c)
	}
	now := o.Clock.Now().UnixMilli()
	s := &snapshot{lastTimestamp: now, records: records, metadataVersion: f.image.MetadataVersion()}
	switch {
	case len(o.InitialVoters) > 0:
		s.controls = voterSet(o.InitialVoters).controlRecords()
	case o.Standalone || !o.obtainsVotersFromPeers(f):
		s.controls = soleVoterSet(o, nil).controlRecords()
	}

	content, err := s.encode(now)
	if err != nil {
		return err
	}
	dir, err := makeLogDir(o)
	if err != nil {
		return err
	}
	if err := logstore.WriteAtomic(o.FS, filepath.Join(dir, s.id.name()+checkpointSuffix), content); err != nil {
		return err
	}

	f.visitRecords(records)
	f.bootstrap = records
	f.image = f.image.WithQuorum(s.controls)
	f.history = newVoterSetHistory(0, s.controls)
	f.state.version = int(f.image.KRaftVersion)
	return nil
}

// obtainsVotersFromPeers reports whether a new node leaves its voter set to startup, because it has
// static voters or joins an existing quorum.
func (o Options) obtainsVotersFromPeers(inspection *Inspection) bool {
	return config.HasStaticVoters(o.Config) || o.joinsExistingQuorum(inspection)
}

// makeLogDir durably creates the metadata partition's directory and returns its path.
func makeLogDir(o Options) (string, error) {
	dir := filepath.Join(o.Dir, metadataLogName)
	if err := o.FS.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return dir, o.FS.SyncDir(o.Dir)
}

// bootstrapRecords returns the records written by Format, or those in the bootstrap.checkpoint file
// of Kafka before 4.4.
func (f *Inspection) bootstrapRecords(o Options) (records []metadata.Record, err error) {
	if len(f.bootstrap) > 0 {
		return f.bootstrap, nil
	}
	records = slices.AppendSeq(records, f.image.Records())
	if len(records) > 0 {
		return records, nil
	}
	var s snapshot
	_, err = readCheckpoint(o.FS, filepath.Join(o.Dir, "bootstrap.checkpoint"), &s)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading bootstrap.checkpoint: %w", err)
	}
	return s.records, nil
}
