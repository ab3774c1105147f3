package cli

import (
	"bufio"
	"cmp"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/admin"
	"minikafka/internal/admin/recordquery"
	"minikafka/internal/kclient/recordreader"
	"minikafka/internal/lib/humanize"
)

const (
	// maxTallyBytes limits the groups of --count-by, which is about a million.
	maxTallyBytes = 192 << 20
	// sortMemoryBytes limits the records that --latest-per-key and --sort each hold in memory.
	sortMemoryBytes = 64 << 20
	// questionGCPercent keeps the process below 512 MiB when both limits are reached.
	questionGCPercent = 50
)

// question holds the flags and the state with which consume counts, sorts and selects columns.
type question struct {
	countBy, sums, selected []string
	latestPerKey            bool
	sort                    string

	// columns is tally or selection, or nil if whole records are printed.
	columns interface {
		Names() []string
		NeedsKey() bool
		NeedsValue() bool
		Warnings() []string
	}
	tally     *recordquery.Tally
	selection *recordquery.Selection
	writeRow  recordquery.RowWriter // For selection.
}

func (q *question) register(f *pflag.FlagSet) {
	f.StringArrayVar(&q.countBy, "count-by", nil,
		"print each value of these columns with its count, largest first, such as status, @key or @time:1h")
	f.StringArrayVar(&q.sums, "sum", nil,
		"print the exact sums of these columns, in total or for each value of --count-by")
	f.StringArrayVar(&q.selected, "select", nil, "print only these columns, such as @key,sku,price.amount")
	f.BoolVar(&q.latestPerKey, "latest-per-key", false,
		"use only the latest record of each key, and omit the keys that a tombstone has deleted")
	f.StringVar(&q.sort, "sort", "", "time: merge all partitions and topics in the order of their timestamps")
}

// needsAllRecords reports whether nothing can be printed before the last record has been read.
func (q *question) needsAllRecords() bool { return q.tally != nil || q.latestPerKey || q.sort != "" }

func (c *consumeCmd) parseQuestion(f *pflag.FlagSet) (err error) {
	for _, name := range []string{"count-by", "sum", "latest-per-key", "sort"} {
		for _, other := range []string{"follow", "group", "share-group"} {
			if f.Changed(name) && f.Changed(other) {
				return usageError("--%s cannot be combined with --%s, because it needs all records before it prints "+
					"any; select them with --offset and --until", name, other)
			}
		}
	}
	q := &c.question
	isTally := len(q.countBy)+len(q.sums) > 0
	hasColumns := isTally || len(q.selected) > 0
	switch {
	case f.Changed("sort") && q.sort != "time":
		return usageError("invalid --sort %s: must be time", q.sort)
	case hasColumns && (c.format != "" || c.output == "value"):
		return usageError("--count-by, --sum and --select print json or csv; omit --format and --output value")
	case isTally && len(q.selected) > 0:
		return usageError("--select cannot be combined with --count-by or --sum; to count by several columns, " +
			"write --count-by A,B")
	case isTally:
		q.tally, err = recordquery.NewTally(q.countBy, q.sums, maxTallyBytes)
		q.columns = q.tally
		if !f.Changed("output") {
			c.output = "table"
		}
	case hasColumns || c.output == "csv":
		q.selection, err = recordquery.NewSelection(q.selected)
		q.columns = q.selection
	}
	if err != nil {
		return usageError("%w", err)
	}
	if isTally && q.sort != "" && !q.tally.HasTime() {
		return usageError("--sort time orders counts only by an interval, such as --count-by @time:1h")
	}
	return nil
}

func (c *consumeCmd) newRowWriter() recordquery.RowWriter {
	if c.output == "csv" {
		return recordquery.NewCSVWriter(c.out, c.question.columns.Names())
	}
	return recordquery.NewJSONWriter(c.out, c.question.columns.Names())
}

// printColumns is the recordPrinter of --select and --output csv.
func (c *consumeCmd) printColumns(_ *bufio.Writer, r *admin.Record) error {
	return c.question.writeRow(c.question.selection.Row(r))
}

func (c *consumeCmd) reportColumnWarnings() {
	if c.question.columns != nil {
		for _, warning := range c.question.columns.Warnings() {
			c.printNotice("warning: %s", warning)
		}
	}
}

// answerQuestion reads all of ranges, and then prints the result. After a failure, it prints no partial counts.
func (c *consumeCmd) answerQuestion(ranges []recordreader.Range) error {
	defer debug.SetGCPercent(debug.SetGCPercent(questionGCPercent))
	q := &c.question
	storage := recordquery.Storage{MemoryBytes: sortMemoryBytes, TempDir: os.TempDir()}
	byTime := recordquery.NewTimeOrder(storage, c.remaining)
	defer byTime.Close()
	use := func(r *kgo.Record) error {
		matches, err := c.matchRecord(r)
		switch {
		case !matches:
			return err
		case q.tally != nil:
			if err := c.decodeForOutput(r); err != nil {
				return err
			}
			return q.tally.Add(&c.record.Record)
		case q.sort != "":
			return byTime.Add(r)
		}
		return c.printMatched(r)
	}

	var err error
	if q.latestPerKey {
		err = c.readLatestPerKey(ranges, storage, use)
	} else {
		err = c.readEach(ranges, use)
	}
	switch {
	case err != nil:
		return err
	case q.tally != nil:
		return c.printTally()
	}
	return c.drain(byTime, func(r *kgo.Record) error {
		c.setRecord(r)
		return c.printMatched(r)
	})
}

// readEach calls use for each record of ranges, with progress on a terminal.
func (c *consumeCmd) readEach(ranges []recordreader.Range, use func(*kgo.Record) error) error {
	if isTerminal(c.stderr) {
		c.progress = c.newProgressLine(func() string { return fmt.Sprintf("reading: %d%%", c.percentRead(ranges)) })
		defer c.progress.clear()
	}
	return c.readRanges(ranges, func(records []*kgo.Record) (int, error) {
		for i, r := range records {
			if err := use(r); err != nil {
				return i, err
			}
		}
		return len(records), nil
	})
}

func (c *consumeCmd) readLatestPerKey(
	ranges []recordreader.Range, storage recordquery.Storage, use func(*kgo.Record) error,
) error {
	latest := recordquery.NewLatestPerKey(storage)
	defer latest.Close()
	withoutKey := 0
	if err := c.readEach(ranges, func(r *kgo.Record) error {
		switch {
		case !c.times.Contains(r.Timestamp):
		case r.Key == nil:
			withoutKey++
		default:
			return latest.Add(r)
		}
		return nil
	}); err != nil {
		return err
	}
	if withoutKey > 0 {
		c.printNotice("warning: --latest-per-key omits %s without a key", humanize.Count(withoutKey, "record"))
	}
	return c.drain(latest, use)
}

// drain calls use for each record of sorter, until --count is reached.
func (c *consumeCmd) drain(sorter *recordquery.Sorter, use func(*kgo.Record) error) error {
	for r, err := range sorter.All() {
		if err = cmp.Or(err, c.ctx.Err()); err != nil || c.remaining == 0 {
			return err
		}
		if err := use(r); err != nil {
			return err
		}
	}
	return nil
}

// printMatched prints c.record, which holds r.
func (c *consumeCmd) printMatched(r *kgo.Record) error {
	if err := c.decodeForOutput(r); err != nil {
		return err
	}
	c.remaining--
	if err := c.print(c.out, &c.record.Record); err != nil {
		return outputError{err}
	}
	return nil
}

func (c *consumeCmd) printTally() error {
	tally := c.question.tally
	rows := tally.RowsByCount
	if c.question.sort != "" {
		rows = tally.RowsByTime
	}
	sorted := rows()
	var write recordquery.RowWriter
	if c.output == "table" {
		write = recordquery.NewTableWriter(c.out, tally.Names(), sorted)
	} else {
		write = c.newRowWriter()
	}
	for row := range sorted {
		if c.remaining == 0 {
			break
		}
		c.remaining--
		if err := write(row); err != nil {
			return outputError{err}
		}
	}
	return nil
}
