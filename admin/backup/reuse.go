package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/objstore"
	"minikafka/internal/spec/mirrorspec"
)

const (
	// maxBases bounds the complete backups, and separately the interrupted ones, that a backup reuses.
	maxBases = 3
	// defaultCheckFraction is the share of the reused bytes that a backup reads again.
	defaultCheckFraction = 0.005
	// A pack of at least minSparsePackBytes is not reused if less than 1/sparsePackRatio of it is needed.
	// Otherwise a few records with a long retention would keep it forever.
	minSparsePackBytes = 1 << 20
	sparsePackRatio    = 4
	// A growing partition that ends with maxSmallExtents extents below smallExtentBytes has them copied again as
	// one. Otherwise each backup would add an extent, and a request to each restore.
	smallExtentBytes = 256 << 10
	maxSmallExtents  = 8
)

// partitionKey identifies a partition across backups.
type partitionKey struct {
	topic     string
	id        mirrorspec.TopicID
	partition int
}

// candidate holds the extents that an earlier backup has of a partition. They may have holes.
type candidate struct {
	base    *Entry
	extents []extent
}

// lastOffset returns the offset at which extents end, or 0.
func lastOffset(extents []extent) int64 {
	if len(extents) == 0 {
		return 0
	}
	return extents[len(extents)-1].To
}

// reusePlan holds what a backup may take from earlier ones. partitionCopy compares it with the logs.
type reusePlan struct {
	candidates  map[partitionKey]*candidate
	packs       map[packName]pack
	checkCredit int64
}

// selectBases returns the backups to reuse, newest first: the interrupted ones since the last complete one that
// covers the selection without gaps, and the complete ones down to it.
func selectBases(c catalog, own *Summary) (bases catalog) {
	c = c.filter(func(e *Entry) bool { return e.ClusterID == own.ClusterID && e.err == nil })
	if slices.ContainsFunc(c, func(e *Entry) bool { return e.Series == own.Series && e.State == Complete }) &&
		own.Series != "" {
		// Another series of the same cluster ID is that of a clone, whose logs have diverged.
		c = c.filter(func(e *Entry) bool { return e.Series == own.Series || e.Series == "" })
	}
	counts := map[State]int{}
	for _, e := range slices.Backward(c) {
		isResumable := e.State == Incomplete && e.has(progressObject)
		isUseful := e.State == Complete || isResumable
		isWhole := e.State == Complete && e.covers(own.Selection) && len(e.Gaps) == 0
		hasRoom := counts[e.State] < maxBases || isWhole
		// A full backup reuses only an interrupted full backup.
		isInterruptedFull := e.Full && e.State == Incomplete
		isAllowed := !own.Full || isInterruptedFull
		if isUseful && hasRoom && isAllowed {
			counts[e.State]++
			bases = append(bases, e)
		}
		if isWhole {
			break
		}
	}
	return bases
}

// planReuse reads the earlier backups. One that it cannot read only makes the backup copy more.
func (j *job) planReuse(ctx context.Context, c catalog) error {
	j.reuse = reusePlan{candidates: map[partitionKey]*candidate{}, packs: map[packName]pack{}}
	current := map[string]*topic{}
	for _, t := range j.Topics {
		current[t.Name] = t
	}
	for _, base := range slices.Backward(selectBases(c, &j.Summary)) {
		if !j.opts.mayReadIndex(&base.Summary) {
			continue
		}
		name := map[State]string{Complete: indexObject, Incomplete: progressObject}[base.State]
		if base.State == Complete {
			j.newestBase = base.ID
		}
		x, err := j.repository.readDocument(ctx, base.ID, name, true)
		switch {
		case isUnreadable(err) && base.State == Complete:
			j.reportDamage(fmt.Errorf("backup %s cannot be reused: %w", base.ID, err))
		case isUnreadable(err):
		case err != nil:
			return err
		default:
			j.reuse.add(base, x, current)
		}
	}
	j.reuse.dropWastefulExtents(current, min(smallExtentBytes, int64(j.packBytes/2)))
	owners := map[ID]bool{}
	for name := range j.reuse.packs {
		owners[name.owner()] = true
	}
	j.Uses = slices.SortedFunc(maps.Keys(owners), compareIDs)
	return nil
}

// add merges a base that is newer than those before it.
func (r *reusePlan) add(base *Entry, x *index, current map[string]*topic) {
	maps.Copy(r.packs, x.Packs)
	if base.State == Complete {
		r.checkCredit = x.CheckCredit
	}
	for _, t := range x.Topics {
		now := current[t.Name]
		if now == nil || now.ID != t.ID {
			continue
		}
		// A compacted topic is copied again, so that backups do not keep the records that it has dropped.
		isCompacted := now.isCompacted() || t.isCompacted()
		if base.State == Complete && isCompacted {
			continue
		}
		for p := range min(len(t.Partitions), len(now.Partitions)) {
			key := partitionKey{t.Name, t.ID, p}
			extents := slices.DeleteFunc(t.Partitions[p].Extents, func(e extent) bool {
				return e.To <= now.Partitions[p].Start
			})
			older := r.candidates[key]
			if older == nil || base.State == Complete || lastOffset(extents) >= lastOffset(older.extents) {
				r.candidates[key] = &candidate{base, extents}
			}
		}
	}
}

// dropWastefulExtents drops the extents that are cheaper to copy again than to keep.
func (r *reusePlan) dropWastefulExtents(current map[string]*topic, smallBytes int64) {
	needed := map[packName]int64{}
	for key, c := range r.candidates {
		small := len(c.extents)
		for small > 0 && c.extents[small-1].Size < smallBytes {
			small--
		}
		hasGrown := current[key.topic].Partitions[key.partition].End > lastOffset(c.extents)
		if hasGrown && len(c.extents)-small >= maxSmallExtents {
			c.extents = c.extents[:small]
		}
		for i := range c.extents {
			needed[c.extents[i].Pack] += c.extents[i].Size
		}
	}
	r.dropPacks(func(name packName, p pack) bool {
		isSparse := p.Size >= minSparsePackBytes && needed[name] < p.Size/sparsePackRatio
		return needed[name] == 0 || isSparse
	})
}

// dropPacks removes the packs for which drop is true, and their extents.
func (r *reusePlan) dropPacks(drop func(packName, pack) bool) {
	maps.DeleteFunc(r.packs, drop)
	for _, c := range r.candidates {
		c.extents = slices.DeleteFunc(c.extents, func(e extent) bool { return r.packs[e.Pack].Size == 0 })
	}
}

// confirmReuse runs after the document "running" is written. It drops the bases whose deletion has started, which
// may not have seen that document (see delete.go), and the packs that are damaged.
func (j *job) confirmReuse(ctx context.Context) error {
	if len(j.reuse.packs) == 0 {
		return nil
	}
	c, err := j.repository.listCatalog(ctx)
	if err != nil {
		return err
	}
	used := map[packName]bool{}
	maps.DeleteFunc(j.reuse.candidates, func(_ partitionKey, cand *candidate) bool {
		now := c.find(cand.base.ID)
		if now == nil {
			return true
		}
		hasOnlyExpired := cand.base.State == Complete && now.State == Expired
		if now.State != cand.base.State && !hasOnlyExpired {
			return true
		}
		for i := range cand.extents {
			used[cand.extents[i].Pack] = true
		}
		return false
	})
	j.reuse.dropPacks(func(name packName, _ pack) bool { return !used[name] })
	return j.checkReusedPacks(ctx)
}

// checkReusedPacks keeps a damaged pack from being part of every later backup. It compares all packs with a
// listing. It reads those that were modified or that Verify has marked, and a share of the others in rotation.
func (j *job) checkReusedPacks(ctx context.Context) error {
	listing, err := j.repository.listPacks(ctx, dataDir)
	if err != nil {
		return err
	}
	suspects, err := j.repository.listPacks(ctx, suspectDir)
	if err != nil {
		return err
	}
	packs := j.reuse.packs
	names := slices.SortedFunc(maps.Keys(packs), func(a, b packName) int {
		return cmp.Or(cmp.Compare(packs[a].CheckedBy, packs[b].CheckedBy), cmp.Compare(a, b))
	})
	var total int64
	for _, p := range packs {
		total += p.Size
	}
	credit := min(total, max(0, j.reuse.checkCredit)+int64(j.opts.checkFraction*float64(total)))
	isInTurn := true
	var damaged []error
	for _, name := range names {
		p := packs[name]
		isInTurn = isInTurn && p.Size <= credit
		if isInTurn {
			credit -= p.Size
		}
		_, isSuspect := suspects[name]
		isModified := p.ModifiedMs != 0 && p.ModifiedMs != listing[name].ModTime.UnixMilli()
		err := checkListed(listing, name, p.Size)
		if listing[name].IsArchived { // A restored copy can be read, but it expires.
			err = &Damage{Key: name.key(), Reason: reasonArchived}
		}
		mustRead := isInTurn || isSuspect || isModified
		if err == nil && mustRead {
			err = j.recheckPack(ctx, name, listing[name], isSuspect)
		}
		if errors.Is(err, ErrDamaged) {
			damaged = append(damaged, err)
			delete(packs, name)
		} else if err != nil {
			return err
		}
	}
	j.CheckCredit = credit
	j.reuse.dropPacks(func(packName, pack) bool { return false })
	if len(damaged) > 0 {
		j.reportDamage(fmt.Errorf("did not reuse %s of earlier backups: %w",
			humanize.Count(len(damaged), "damaged object"), damaged[0]))
	}
	return nil
}

// recheckPack reads a pack, and updates its entry and its marker.
func (j *job) recheckPack(ctx context.Context, name packName, listed objstore.Object, isSuspect bool) error {
	p := j.reuse.packs[name]
	_, err := j.repository.readPack(ctx, name, p)
	// The markers only save or cause reads, so a failure to change one is harmless.
	if errors.Is(err, ErrDamaged) && !isSuspect {
		_ = j.repository.store.Put(ctx, name.suspectKey(), nil)
	} else if err == nil && isSuspect {
		_ = j.repository.store.Delete(ctx, name.suspectKey())
	}
	p.CheckedBy = j.ID.sequence()
	p.ModifiedMs = listed.ModTime.UnixMilli()
	j.reuse.packs[name] = p
	return cmp.Or(err, awaitRate(ctx, j.limiter, p.Size))
}
