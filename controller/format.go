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
	// The callback also applies the overrides.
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
// does, and leaves a formatted directory unchanged. With opts.Predecessors it takes over their log
// instead.
//
// The voter set is opts.InitialVoters if given, and otherwise only this node. Unless
// opts.Standalone is set, it is omitted when controller.quorum.voters is configured (kraft.version
// 0) or the node joins an existing quorum.
func (in *Inspection) Format(opts Options) error {
	if len(opts.Predecessors) > 0 {
		return in.takeOverMetadataLog(opts)
	}
	records, err := in.bootstrapRecords(opts)
	if err != nil {
		return err
	}
	if isFormatted := len(records) > 0 || !in.empty; isFormatted {
		return nil
	}

	records, err = bootstrapFeatures(opts.Features)
	if err != nil {
		return err
	}
	for _, c := range opts.Credentials {
		records = append(records, c)
	}
	now := opts.Clock.Now().UnixMilli()
	s := &snapshot{lastTimestamp: now, records: records, metadataVersion: in.image.MetadataVersion()}
	switch {
	case len(opts.InitialVoters) > 0:
		s.controls = voterSet(opts.InitialVoters).controlRecords()
	case opts.Standalone || !opts.obtainsVotersFromPeers(in):
		s.controls = soleVoterSet(opts, nil).controlRecords()
	}

	content, err := s.encode(now)
	if err != nil {
		return err
	}
	dir, err := makeLogDir(opts)
	if err != nil {
		return err
	}
	if err := logstore.WriteAtomic(opts.FS, filepath.Join(dir, s.id.name()+checkpointSuffix), content); err != nil {
		return err
	}

	// Update the inspection to match the new snapshot, because the caller continues to use it.
	in.visitRecords(records)
	in.bootstrap = records
	in.image = in.image.WithQuorum(s.controls)
	in.history = newVoterSetHistory(0 /* index */, s.controls)
	in.state.version = int(in.image.KRaftVersion)
	return nil
}

// obtainsVotersFromPeers reports whether a new node leaves its voter set to startup, because it has
// static voters or joins an existing quorum.
func (o Options) obtainsVotersFromPeers(inspection *Inspection) bool {
	return config.HasStaticVoters(o.Config) || o.joinsExistingQuorum(inspection)
}

// makeLogDir durably creates the metadata partition's directory and returns its path.
func makeLogDir(opts Options) (string, error) {
	dir := filepath.Join(opts.Dir, metadataLogName)
	return dir, logstore.MakeDirDurably(opts.FS, dir, 0o755)
}

// bootstrapRecords returns the records written by Format, or those in the bootstrap.checkpoint file
// of Kafka before 4.4.
func (in *Inspection) bootstrapRecords(opts Options) (records []metadata.Record, err error) {
	if len(in.bootstrap) > 0 {
		return in.bootstrap, nil
	}
	records = slices.AppendSeq(records, in.image.Records())
	if len(records) > 0 {
		return records, nil
	}
	var s snapshot
	_, err = readCheckpoint(opts.FS, filepath.Join(opts.Dir, "bootstrap.checkpoint"), &s)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading bootstrap.checkpoint: %w", err)
	}
	return s.records, nil
}
