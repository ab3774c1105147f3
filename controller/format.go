package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"minikafka/config"
	"minikafka/controller/fsm"
	"minikafka/logstore"
	"minikafka/metadata"
)

// newFeatures are those of a new cluster with other levels for some. As with `storage format --feature`, the
// metadata's version is not one of them, and level 0 is a feature that is not there.
func newFeatures(levels map[string]int16) ([]metadata.Record, error) {
	known := map[string]bool{}
	records := slices.DeleteFunc(fsm.DefaultFeatures(), func(r metadata.Record) bool {
		f := r.(*metadata.FeatureLevelRecord)
		if level, ok := levels[f.Name]; ok && f.Name != metadata.MetadataVersion {
			known[f.Name], f.FeatureLevel = true, level
		}
		return f.FeatureLevel == 0
	})
	for name, level := range levels {
		if !known[name] {
			return nil, fmt.Errorf("feature %s cannot be set for a new cluster", name)
		}
		if level < 0 {
			return nil, fmt.Errorf("feature %s cannot have level %d", name, level)
		}
		if err := metadata.CheckFeature(name, level); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// Format leaves in an empty directory what the metadata log is to begin with, as `storage format` does: a snapshot
// that ends at offset 0. Where it is not told who votes, it names this node as the only voter, unless controller.quorum.voters says who votes, be it this node
// alone (kraft.version 0), or this node follows others. It does nothing where there is something.
func (f *Inspection) Format(o Options) error {
	if len(o.Predecessors) > 0 {
		return f.succeed(o)
	}
	records, err := f.formatted(o)
	if err != nil || len(records) > 0 || !f.empty {
		return err
	}
	if records, err = newFeatures(o.Features); err != nil {
		return err
	}
	for _, c := range o.Credentials {
		records = append(records, c)
	}
	now := o.Clock.Now().UnixMilli()
	s := &snapshot{lastTime: now, records: records, level: f.image.MetadataVersion()}
	if len(o.Initial) > 0 {
		s.controls = voters(o.Initial).controls()
	} else if o.Standalone || !config.HasStaticVoters(o.Config) && !o.follows(f) {
		s.controls = ownVoter(o, nil).controls()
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
	f.note(records)
	f.written, f.image, f.history = records, f.image.WithQuorum(s.controls), newHistory(0, s.controls)
	f.state.version = int(f.image.KRaftVersion)
	return nil
}

// makeLogDir makes the directory of the metadata log.
func makeLogDir(o Options) (string, error) {
	dir := filepath.Join(o.Dir, metadataLogName)
	if err := o.FS.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	return dir, o.FS.SyncDir(o.Dir)
}

// formatted are the bootstrap records that are on disk: what Format wrote, or the bootstrap.checkpoint of Kafka before 4.4.
func (f *Inspection) formatted(o Options) (records []metadata.Record, err error) {
	if len(f.written) > 0 {
		return f.written, nil
	}
	for r := range f.image.Records() {
		records = append(records, r)
	}
	if len(records) > 0 {
		return records, nil
	}
	var s snapshot
	_, err = readCheckpoint(o.FS, filepath.Join(o.Dir, "bootstrap.checkpoint"), &s)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("bootstrap.checkpoint: %w", err)
	}
	return s.records, nil
}
