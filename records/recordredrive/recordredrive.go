// Package recordredrive returns dead letters to the topics that they came from.
//
// Plan only reads: it finds each letter's destination, and the effects for the user to accept. Run reads the same
// offsets again, and sends the letters that no run has sent. Neither prints anything.
package recordredrive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

// maxProblems limits the reasons that a Result names.
const maxProblems = 10

// Result is what Plan has found, or what Run has done. It is valid after an error too.
type Result struct {
	Destinations []*Destination `json:"destinations"` // Those that receive letters, sorted by name.
	Letters      int            `json:"letters"`      // The letters that Plan has found to send.
	Sent         int            `json:"sent"`
	AlreadySent  int            `json:"alreadySent"`
	Unsendable   int            `json:"unsendable"`
	Problems     []string       `json:"problems"` // For each reason why letters are unsendable, the first such letter.
	Warnings     []string       `json:"warnings"`
	Example      string         `json:"example"` // The first letter, as it is sent.
}

// Redriver is one run over a dead-letter topic. It is not safe for concurrent use.
type Redriver struct {
	Result
	Client *kgo.Client        // The producer copies its options, and adds ClientOpts.
	Source *recordscan.Source // It has only the dead-letter topic, and reads committed records.
	// Ranges has the selected offsets, and is not empty. Their ends are fixed, so a run never meets a letter that it
	// has sent and that has failed again. Plan leaves out what follows an open transaction, or the last of MaxLetters.
	Ranges     []recordreader.Range
	Topic      string // The destination of the letters whose headers name none. It may be empty.
	Repairs    []Repair
	MaxLetters int  // It limits the letters that are sent, if it is positive.
	DryRun     bool // Run is not going to be called.
	ClientOpts []kgo.Opt
	BatchBytes int                 // It limits the memory of a transaction, of which a run holds two.
	OnProgress func(percent int64) // It is called often while letters are read, unless it is nil.

	memory          memory
	formerMemory    memory // It has the sent letters of deleted topics of the same name.
	destinations    map[string]*Destination
	reasons         map[unsendable]bool
	hasTransactions bool
}

// Plan fills the Result without changing anything, and returns the effects of Run.
func (r *Redriver) Plan(ctx context.Context) (effects admin.Effects, err error) {
	r.destinations, r.Destinations, r.Warnings = map[string]*Destination{}, []*Destination{}, []string{}
	r.Source.OnBlocked = func(withheld recordreader.Range, _ int64) {
		i := r.findRange(withheld.Partition)
		r.Ranges[i].End = withheld.Start // If the transaction commits now, Run must not send what Plan has not seen.
		r.warn("an open transaction withholds the letters that follow it; a later run can send them")
	}
	// An unfinished transaction in the memory can only make Plan count letters that Run then skips.
	if err := r.loadMemory(ctx); err != nil && !admin.IsNotFound(err) && !errors.Is(err, errMemoryBlocked) {
		return nil, err
	}
	var last position
	if err := r.scan(ctx, func(l *letter) error {
		if l.Partition != last.partition || l.Offset > last.offset { // Pointers arrive out of order.
			last = l.position()
		}
		if r.Letters++; r.Letters == 1 {
			r.Example = r.describe(ctx, l)
		}
		if r.formerMemory.has(l.Record) {
			r.warn("if the topic is a restored copy of a deleted one of its name, some of these letters have been " +
				"sent before; to leave them out, start at the time of the last redrive")
		}
		l.to.add(l)
		return nil
	}); err != nil || r.Letters == 0 {
		return nil, err
	}
	if r.Letters == r.MaxLetters { // If another run sends these letters first, Run must not take the next ones.
		i := r.findRange(last.partition)
		r.Ranges[i].End = last.offset + 1
		r.Ranges = r.Ranges[:i+1]
	}
	if err := r.checkMemoryAccess(ctx, r.checkMemoryCreation); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(r.destinations)) {
		if d := r.destinations[name]; d.Letters > 0 {
			r.Destinations, effects = append(r.Destinations, d), append(effects, d.findEffects(ctx)...)
		}
	}
	if r.Topic != "" && slices.ContainsFunc(r.Destinations, func(d *Destination) bool { return d.Topic != r.Topic }) {
		r.warn("letters whose headers name a topic go to that topic, and not to " + humanize.Name(r.Topic))
	}
	return effects, r.probeTransactions(ctx)
}

// findRange returns the index of a partition in r.Ranges.
func (r *Redriver) findRange(partition int32) int {
	return slices.IndexFunc(r.Ranges, func(s recordreader.Range) bool { return s.Partition == partition })
}

// Run sends at most the letters that Plan has counted. The caller must have accepted its effects. The end of ctx
// stops it after the current transaction, because consumers that read uncommitted records would see an aborted one.
func (r *Redriver) Run(ctx context.Context) error {
	if r.Letters == 0 {
		return nil
	}
	client, err := r.newClient()
	if err != nil {
		return err
	}
	s := &sender{
		Redriver: r, client: client, keyPrefix: r.keyPrefix(), filling: new(batch), busy: new(batch),
		await: func() error { return nil }, limit: minBatchBytes,
	}
	defer func() { s.client.Close() }()
	if err := r.Source.Cluster.Await(func() error { return s.takeOver(ctx) }); err != nil {
		return err
	}
	if err = r.scan(ctx, s.add); err == nil {
		err = s.flush()
	}
	if err = cmp.Or(s.settle(), err); err == nil && r.hasTransactions {
		s.awaitMarkers(ctx)
	}
	return err
}

// unsendable is the reason why a letter stays behind. Any other error ends the run.
type unsendable string

func (u unsendable) Error() string { return string(u) }

func unsendablef(format string, args ...any) error {
	return unsendable(humanize.Line(fmt.Sprintf(format, args...)))
}

// scan calls send for each selected letter that no run has sent, in the form in which it is sent.
func (r *Redriver) scan(ctx context.Context, send func(*letter) error) error {
	r.AlreadySent, r.Unsendable, r.Problems, r.reasons = 0, 0, []string{}, map[unsendable]bool{}
	ranges, remaining := slices.Clone(r.Ranges), r.MaxLetters
	percent := recordscan.TrackProgress(ranges)
	deliver := func(l *letter, err error) error {
		if err == nil {
			err = r.prepare(ctx, l)
		}
		if err == nil {
			err = send(l)
		}
		if err != nil {
			return r.reportUnsendable(l.position(), err)
		} else if remaining--; remaining == 0 {
			return recordscan.ErrStop
		}
		return nil
	}
	return r.Source.Scan(ctx, ranges, func(chunk *recordreader.Chunk) error {
		if r.OnProgress != nil {
			r.OnProgress(percent())
		}
		pointers, err := r.deliverComplete(ctx, chunk.Records, deliver)
		if err != nil {
			return err
		}
		return r.followPointers(ctx, pointers, deliver)
	})
}

// deliverComplete delivers the selected letters that no run has sent, except for the pointers, which it returns.
func (r *Redriver) deliverComplete(
	ctx context.Context, records []*kgo.Record, deliver func(*letter, error) error,
) (pointers []letter, _ error) {
	l := new(letter)
	for _, record := range records {
		matches, err := r.Source.Match(ctx, record)
		if matches && r.memory.has(record) {
			r.AlreadySent++
		} else if matches {
			if *l, err = r.address(ctx, record); err == nil && l.isPointer {
				pointers = append(pointers, *l)
			} else {
				err = deliver(l, err)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return pointers, nil
}

// reportUnsendable counts a letter if err says that it is unsendable, and otherwise returns err.
func (r *Redriver) reportUnsendable(letter position, err error) error {
	reason, ok := errors.AsType[unsendable](err)
	if !ok {
		return err
	}
	if r.Unsendable++; !r.reasons[reason] && len(r.reasons) < maxProblems {
		r.reasons[reason], r.Problems = true, append(r.Problems, fmt.Sprintf("%s: %s", r.locate(letter), reason))
	}
	return nil
}

func (r *Redriver) locate(letter position) string {
	return fmt.Sprintf("%s-%d at offset %d", r.Ranges[0].Topic, letter.partition, letter.offset)
}

func (r *Redriver) warn(warning string) {
	if !slices.Contains(r.Warnings, warning) {
		r.Warnings = append(r.Warnings, warning)
	}
}
