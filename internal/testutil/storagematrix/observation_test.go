package storagematrix

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// observation holds the defects that clients see in a cell. It is empty if everything works.
type observation map[defect]bool

type defect struct {
	subject string // A user topic, or one of the constants below.
	kind    string
	item    string // The offset, group, transactional ID or schema of defectLost.
}

const (
	subjectNode         = "node"
	subjectGroups       = "groups"
	subjectTransactions = "transactions"
	subjectSchemas      = "schemas"
	subjectISR          = "isr"
)

// The kinds of defects. recordingHeader describes them.
const (
	defectExits  = "exits"
	defectDown   = "down"
	defectStalls = "stalls"
	defectWrong  = "wrong"
	defectLost   = "lost"
)

func nodeExits() observation { return observation{{subject: subjectNode, kind: defectExits}: true} }

func (o observation) add(subject, kind string)      { o[defect{subject: subject, kind: kind}] = true }
func (o observation) has(subject, kind string) bool { return o[defect{subject: subject, kind: kind}] }

func (o observation) hasKind(kinds ...string) bool {
	isOfKind := func(d defect) bool { return slices.Contains(kinds, d.kind) }
	return slices.ContainsFunc(slices.Collect(maps.Keys(o)), isOfKind)
}

func (o observation) hasOutage() bool { return o.hasKind(defectExits, defectDown, defectStalls) }

// String returns "ok", or words such as "groups:down plain:lost=0-5,9".
func (o observation) String() string {
	items := map[string][]string{}
	for d := range o {
		word := d.subject + ":" + d.kind
		items[word] = append(items[word], d.item)
	}
	var words []string
	for _, word := range slices.Sorted(maps.Keys(items)) {
		words = append(words, strings.TrimSuffix(word+"="+joinRanges(items[word]), "="))
	}
	return cmp.Or(strings.Join(words, " "), "ok")
}

// joinRanges sorts the items, and writes consecutive numbers as a range.
func joinRanges(items []string) string {
	slices.SortFunc(items, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	var ranges []string
	for i, item := range items {
		if n, err := strconv.Atoi(item); err == nil && i > 0 && items[i-1] == strconv.Itoa(n-1) {
			first, _, _ := strings.Cut(ranges[len(ranges)-1], "-")
			ranges[len(ranges)-1] = first + "-" + item
		} else {
			ranges = append(ranges, item)
		}
	}
	return strings.Join(ranges, ",")
}

// parseObservation is the inverse of observation.String.
func parseObservation(text string) observation {
	o := observation{}
	if text == "ok" || text == unchanged {
		return o
	}
	for word := range strings.FieldsSeq(text) {
		word, items, _ := strings.Cut(word, "=")
		subject, kind, _ := strings.Cut(word, ":")
		for item := range strings.SplitSeq(items, ",") {
			var first, last int
			if _, err := fmt.Sscanf(item, "%d-%d", &first, &last); err != nil {
				o[defect{subject, kind, item}] = true
				continue
			}
			for n := first; n <= last; n++ {
				o[defect{subject, kind, strconv.Itoa(n)}] = true
			}
		}
	}
	return o
}

const (
	recordingPath = "testdata/apache-kafka.txt"
	// unchanged is the recorded result of a cell whose damage does not apply to Apache Kafka's files.
	unchanged = "unchanged"
)

const recordingHeader = `# What clients get from Apache Kafka 4.4.0 in the storage matrix.
# TestRecordApacheKafka records this file. Do not edit it.
#
# A line has the topology and files, the damaged nodes and their stop, the damages, and the result:
#   ok            Writes, reads, groups and transactions work, and nothing is lost.
#   unchanged     Kafka has no such file, or the damage leaves it as it is.
#   node:exits    No broker starts, or all exit.
#   X:down        The topic rejects writes, or the coordinator fails. isr:down: a replica does not rejoin.
#   X:stalls      A read_committed consumer that checks CRCs does not reach a new record.
#   X:lost=...    It does not get these acknowledged offsets, or the coordinator lacks these groups or IDs.
#   X:wrong       It gets an aborted record, or a record at another offset.
`

// recording maps the name of a cell to Apache Kafka's result.
type recording map[string]string

func readRecording(t *testing.T) recording {
	t.Helper()
	data, err := os.ReadFile(recordingPath)
	require.NoError(t, err)
	return parseRecording(t, string(data))
}

func parseRecording(t *testing.T, text string) recording {
	t.Helper()
	r := recording{}
	for line := range strings.Lines(text) {
		if line[0] == '#' {
			continue
		}
		fields := strings.Split(strings.TrimSpace(line), "\t")
		require.Len(t, fields, 4, line)
		for damage := range strings.SplitSeq(fields[2], ",") {
			r[fields[0]+"/"+damage+"/"+fields[1]] = fields[3]
		}
	}
	return r
}

// String returns the contents of the file, in which the damages with the same result share a line.
func (r recording) String() string {
	type row struct{ files, stop, result string }
	damages := map[row][]string{}
	for _, name := range slices.Sorted(maps.Keys(r)) {
		parts := strings.Split(name, "/")
		i := len(parts) - 3 // The damage precedes the role and the stop.
		key := row{strings.Join(parts[:i], "/"), strings.Join(parts[i+1:], "/"), r[name]}
		damages[key] = append(damages[key], parts[i])
	}
	var lines []string
	for key, names := range damages {
		fields := []string{key.files, key.stop, strings.Join(names, ","), key.result}
		lines = append(lines, strings.Join(fields, "\t")+"\n")
	}
	slices.Sort(lines)
	return recordingHeader + strings.Join(lines, "")
}

func TestRecordingSurvivesParsingAndFormatting(t *testing.T) {
	data, err := os.ReadFile(recordingPath)
	require.NoError(t, err)
	r := parseRecording(t, string(data))
	require.Equal(t, string(data), r.String())
	for name, result := range r {
		if result != unchanged {
			require.Equal(t, result, parseObservation(result).String(), name)
		}
	}
}
