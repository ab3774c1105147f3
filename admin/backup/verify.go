package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"
)

// VerifyOptions configures Verify.
type VerifyOptions struct {
	// BytesPerSecond limits the rate at which objects are read. Zero means unlimited.
	BytesPerSecond int64
	// OnProgress, if not nil, is called serially after each pack.
	OnProgress func(Progress)
}

// Verification is the result of Verify.
type Verification struct {
	ID      ID        `json:"id"`
	Objects int       `json:"objects"`
	Bytes   int64     `json:"bytes"`
	Damaged []*Damage `json:"damaged"` // Sorted by key.
	// Unmarked is not empty if later backups could not be told to check the damaged packs. It holds the reason.
	Unmarked string `json:"unmarked,omitempty"`
	// Gaps holds the result of Summary.AllGaps.
	Gaps []string `json:"gaps,omitempty"`
	// Warnings holds the reasons why Latest may not be the expected backup.
	Warnings []string `json:"warnings,omitempty"`
}

// Verify reads every object of the backup that name selects. Damage is part of the result, and not an error.
// Verify writes only a marker for each damaged pack, so that later backups do not reuse it.
func (r *Repository) Verify(ctx context.Context, name string, opts VerifyOptions) (*Verification, error) {
	c, e, err := r.findCompleted(ctx, name)
	if err != nil {
		return nil, err
	}
	v := &Verification{ID: e.ID, Damaged: []*Damage{}, Gaps: e.AllGaps()}
	if name == Latest {
		v.Warnings = c.latestWarnings(e)
	}
	var x *index
	for _, document := range []string{summaryObject, indexObject} {
		v.Objects++
		x, err = r.readDocument(ctx, e.ID, document, true)
		if !v.record(err, nil) {
			return nil, err
		}
	}
	if x != nil {
		if err := r.verifyPacks(ctx, x, v, opts); err != nil {
			return nil, err
		}
	}
	if len(v.Damaged) > 0 && r.wasDeleted(ctx, e.ID) {
		return nil, fmt.Errorf("backup %s was deleted during the verification", e.ID)
	}
	slices.SortFunc(v.Damaged, func(a, b *Damage) int { return strings.Compare(a.Key, b.Key) })
	return v, nil
}

// record adds err to the result if it is a *Damage. It returns false for any other error.
func (v *Verification) record(err error, topics []string) bool {
	damage, ok := errors.AsType[*Damage](err)
	if ok {
		damage.Topics = slices.Compact(topics)
		v.Damaged = append(v.Damaged, damage)
	}
	return ok || err == nil
}

func (r *Repository) verifyPacks(ctx context.Context, x *index, v *Verification, opts VerifyOptions) error {
	extents := map[packName][]*extent{}
	topics := map[packName][]string{}
	x.eachExtent(func(t *topic, e *extent) {
		extents[e.Pack] = append(extents[e.Pack], e)
		topics[e.Pack] = append(topics[e.Pack], t.Name)
	})
	limiter := newRateLimiter(opts.BytesPerSecond)
	total := v.Objects + len(x.Packs)
	var mu sync.Mutex
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(defaultWorkers)
	for _, name := range slices.Sorted(maps.Keys(x.Packs)) {
		reads.Go(func() error {
			err := r.verifyPack(ctx, name, x.Packs[name], extents[name])
			var markErr error
			if damage, ok := errors.AsType[*Damage](err); ok && damage.Reason != reasonMissing {
				markErr = r.store.Put(ctx, name.suspectKey(), nil)
			}
			mu.Lock()
			isRecorded := v.record(err, topics[name])
			v.Objects++
			v.Bytes += x.Packs[name].Size
			if markErr != nil {
				v.Unmarked = markErr.Error()
			}
			if opts.OnProgress != nil {
				opts.OnProgress(Progress{Done: v.Objects, Total: total, Bytes: v.Bytes})
			}
			mu.Unlock()
			if !isRecorded {
				return err
			}
			return awaitRate(ctx, limiter, x.Packs[name].Size)
		})
	}
	return reads.Wait()
}

// verifyPack checks a pack, and its extents as a restore would.
func (r *Repository) verifyPack(ctx context.Context, name packName, p pack, extents []*extent) error {
	data, err := r.readPack(ctx, name, p)
	if err == nil && slices.ContainsFunc(extents, func(e *extent) bool {
		return xxhash.Sum64(data[e.Position:e.Position+e.Size]) != e.Checksum
	}) {
		return &Damage{Key: name.key(), Reason: "does not match the index"}
	}
	return err
}

// wasDeleted reports whether the store shows that a backup is deleted, which explains a missing object.
func (r *Repository) wasDeleted(ctx context.Context, id ID) bool {
	c, err := r.listCatalog(ctx)
	if err != nil {
		return false
	}
	return c.find(id) == nil || c.find(id).State == Deleting
}
