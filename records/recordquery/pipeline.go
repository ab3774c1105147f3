package recordquery

import (
	"cmp"
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Pipeline passes records through the stages of a query. Match and Emit may share the decoded form of a record.
type Pipeline struct {
	Storage Storage
	// LatestPerKey precedes Match, because a replaced value must not match.
	LatestPerKey bool
	Match        func(*kgo.Record) (bool, error)
	SortByTime   bool
	// Restore precedes Emit for a record that is not the last one that Match has seen.
	Restore func(*kgo.Record)
	Emit    func(*kgo.Record) error
	Limit   int // The maximum number of calls of Emit. A negative number means no limit.
}

var errLimitReached = errors.New("the limit of records was reached")

// Run calls read, which passes each record to use and returns the first error of use. withoutKey is the number of
// records that LatestPerKey has omitted because they have no key.
func (p *Pipeline) Run(
	ctx context.Context, read func(use func(*kgo.Record) error) error,
) (withoutKey int, err error) {
	if p.Limit == 0 {
		return 0, nil
	}
	latest, byTime := newLatestPerKey(p.Storage), newTimeOrder(p.Storage, p.Limit)
	defer latest.close()
	defer byTime.close()
	emitted := 0
	emit := func(r *kgo.Record) error {
		err := p.Emit(r)
		if emitted++; err == nil && emitted == p.Limit {
			return errLimitReached
		}
		return err
	}
	filter := func(r *kgo.Record) error {
		switch matches, err := p.Match(r); {
		case err != nil || !matches:
			return err
		case p.SortByTime:
			return byTime.add(r)
		}
		return emit(r)
	}

	err = read(func(r *kgo.Record) error {
		switch {
		case !p.LatestPerKey:
			return filter(r)
		case r.Key == nil:
			withoutKey++
			return nil
		}
		return latest.add(r)
	})
	if err == nil {
		err = drain(ctx, latest, filter)
	}
	if err == nil {
		err = drain(ctx, byTime, func(r *kgo.Record) error {
			p.Restore(r)
			return emit(r)
		})
	}
	if errors.Is(err, errLimitReached) {
		err = nil
	}
	return withoutKey, err
}

func drain(ctx context.Context, s *sorter, use func(*kgo.Record) error) error {
	for r, err := range s.all() {
		if err = cmp.Or(err, ctx.Err()); err == nil {
			err = use(r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
