package cli

import (
	"bufio"
	"fmt"
	"os"
	"runtime/debug"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/humanize"
	"minikafka/records/recordinput"
	"minikafka/records/recordquery"
	"minikafka/records/recordreader"
	"minikafka/records/recordscan"
)

const (
	// maxTallyBytes limits the groups of --count-by, which is about a million.
	maxTallyBytes = 192 << 20
	// sortMemoryBytes limits the records that --latest-per-key and --sort each hold in memory.
	sortMemoryBytes = 64 << 20
	// queryMemoryBytes makes the garbage collector keep the process below 512 MiB when all limits are reached.
	queryMemoryBytes = 416 << 20
)

func sortStorage() recordquery.Storage {
	return recordquery.Storage{MemoryBytes: sortMemoryBytes, TempDir: os.TempDir()}
}

// queryFlags holds the flags and the state with which consume counts, sorts and selects columns.
type queryFlags struct {
	countBy, sums, selected []string
	latestPerKey            bool
	sort                    string

	// columns is tally or selection, or nil if whole records are printed.
	columns interface {
		recordscan.Columns
		Warnings() []string
	}
	tally     *recordquery.Tally
	selection *recordquery.Selection
	writeRow  recordquery.RowWriter  // For selection as JSON.
	export    *recordinput.CSVExport // For selection as CSV.
}

func (q *queryFlags) register(f *pflag.FlagSet) {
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
func (q *queryFlags) needsAllRecords() bool { return q.tally != nil || q.latestPerKey || q.sort != "" }

func (c *consumeCmd) parseQuery(f *pflag.FlagSet) (err error) {
	for _, name := range []string{"count-by", "sum", "latest-per-key", "sort"} {
		for _, other := range []string{"follow", "timeout", "group", "share-group"} {
			if f.Changed(name) && f.Changed(other) {
				return usageError("--%s cannot be combined with --%s, because it needs all records before it prints "+
					"any; select them with --offset and --until", name, other)
			}
		}
	}
	q := &c.query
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

// startColumns prepares printColumns, and prints the header of CSV.
func (c *consumeCmd) startColumns() {
	if q := &c.query; c.output == "csv" {
		q.export = recordinput.NewCSVExport(c.out, q.selection)
	} else {
		q.writeRow = recordquery.NewJSONWriter(c.out, q.selection.Names())
	}
}

// printColumns is the recordPrinter of --select and --output csv.
func (c *consumeCmd) printColumns(_ *bufio.Writer, r *admin.Record) error {
	if c.query.export != nil {
		return c.query.export.Write(r)
	}
	return c.query.writeRow(c.query.selection.Row(r))
}

func (c *consumeCmd) reportColumnWarnings() {
	var warnings []string
	if c.query.export != nil {
		warnings = c.query.export.Warnings()
	} else if c.query.columns != nil {
		warnings = c.query.columns.Warnings()
	}
	for _, warning := range warnings {
		c.printNotice("warning: %s", warning)
	}
}

// runQuery reads all of ranges, and then prints the result. After a failure, it prints no partial counts.
func (c *consumeCmd) runQuery(ranges []recordreader.Range) error {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(min(queryMemoryBytes, debug.SetMemoryLimit(-1))))
	q := &c.query
	pipeline := recordquery.Pipeline{
		Storage:      sortStorage(),
		LatestPerKey: q.latestPerKey, SortByTime: q.sort != "", Limit: c.remaining,
		Match: c.matchRecord, Restore: c.source.Reset, Emit: c.printMatched,
	}
	if q.tally != nil { // --sort and --count apply to its rows.
		pipeline.SortByTime, pipeline.Limit, pipeline.Emit = false, -1, c.countMatched
	}
	withoutKey, err := pipeline.Run(c.ctx, func(use func(*kgo.Record) error) error { return c.readEach(ranges, use) })
	if withoutKey > 0 {
		c.printNotice("warning: --latest-per-key omits %s without a key", humanize.Count(withoutKey, "record"))
	}
	if err != nil || q.tally == nil {
		return err
	}
	return c.printTally()
}

// readEach calls use for each record of ranges that is in the time range, with progress on a terminal.
func (c *consumeCmd) readEach(ranges []recordreader.Range, use func(*kgo.Record) error) error {
	var progress *progressLine
	if isTerminal(c.stderr) {
		percent := recordscan.TrackProgress(ranges)
		progress = c.newProgressLine(func() string { return fmt.Sprintf("reading: %d%%", percent()) })
		defer progress.clear()
	}
	if c.remaining == 0 {
		return nil
	}
	return c.source.Scan(c.ctx, ranges, func(chunk *recordreader.Chunk) error {
		progress.update()
		for _, r := range chunk.Records {
			if !c.source.Times.Contains(r.Timestamp) {
				continue
			}
			if err := use(r); err != nil {
				return err
			}
		}
		return nil
	})
}

// countMatched adds the source's current record to the tally.
func (c *consumeCmd) countMatched(*kgo.Record) error {
	r, err := c.decodeForOutput()
	if err != nil {
		return err
	}
	return c.query.tally.Add(r)
}

// printMatched prints the source's current record.
func (c *consumeCmd) printMatched(*kgo.Record) error {
	r, err := c.decodeForOutput()
	if err != nil {
		return err
	}
	if err := c.print(c.out, r); err != nil {
		return outputError{err}
	}
	return nil
}

func (c *consumeCmd) printTally() error {
	tally := c.query.tally
	rows := tally.RowsByCount
	if c.query.sort != "" {
		rows = tally.RowsByTime
	}
	sorted := rows()
	var write recordquery.RowWriter
	switch c.output {
	case "table":
		write = recordquery.NewTableWriter(c.out, tally.Names(), sorted)
	case "csv":
		write = recordquery.NewCSVWriter(c.out, tally.Names())
	default:
		write = recordquery.NewJSONWriter(c.out, tally.Names())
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
