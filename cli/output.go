package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"text/tabwriter"

	"go.yaml.in/yaml/v3"

	"minikafka/internal/lib/humanize"
	"minikafka/internal/lib/logguard"
)

// printResult prints result as JSON or YAML, or calls table, depending on --output.
func (s *session) printResult(result any, table func()) error {
	if s.output == "table" {
		table()
		return nil
	}
	compact, err := s.Gaps().EncodeJSON(result)
	if err != nil {
		return err
	}
	if s.output == "yaml" {
		return convertJSONToYAML(s.out, bytes.NewReader(compact))
	}
	var text bytes.Buffer
	if err := json.Indent(&text, compact, "", "  "); err != nil {
		return err
	}
	_, err = text.WriteTo(s.out)
	return err
}

// printChange is like printResult for a change, and prints message as the table. A dry run omits it.
func (s *session) printChange(result any, message string) error {
	return s.printResult(result, func() {
		if !s.DryRun {
			s.printf("%s", humanize.Lines(message))
		}
	})
}

// outcome returns done, or planned if this is a dry run.
func (s *session) outcome(done, planned string) string {
	if s.DryRun {
		return planned
	}
	return done
}

// printDryRun prints a line about the effect of a change if this is a dry run. With JSON or YAML output, it
// writes to standard error.
func (s *session) printDryRun(format string, args ...any) {
	if s.DryRun && s.output == "table" {
		s.printf(format+"\n", args...)
	} else if s.DryRun {
		s.printNotice(format, args...)
	}
}

// reportGaps prints a warning for each gap in the result of a command that returned err. It returns err,
// or exit status 3 if a list may lack entries, because a script could not tell from the output.
func (s *session) reportGaps(err error) error {
	gaps := s.Gaps()
	s.warnAll(gaps.Messages())
	for _, line := range gaps.Omissions() {
		s.printAsyncNotice("note: %s", line)
	}
	if err == nil && gaps.OmitEntries() {
		return exitErrorf(exitUnavailable, "the result is incomplete; run minikafka cluster health")
	}
	return err
}

// isComplete reports whether the command's result has no gaps so far.
func (s *session) isComplete() bool { return len(s.Gaps()) == 0 }

// convertJSONToYAML writes one JSON value as a YAML document. Results are converted from JSON so that
// both formats have the same field names, field order and omitted fields.
func convertJSONToYAML(out io.Writer, text io.Reader) error {
	decoder := json.NewDecoder(text)
	decoder.UseNumber()
	document, err := decodeYAMLNode(decoder)
	if err != nil {
		return err
	}
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	if err := encoder.Encode(document); err != nil {
		return err
	}
	return encoder.Close()
}

// decodeYAMLNode returns the next JSON value of d as a node. The YAML parser cannot do this, because
// it rejects some characters that JSON leaves unescaped, such as DEL.
func decodeYAMLNode(d *json.Decoder) (*yaml.Node, error) {
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	node := &yaml.Node{Kind: yaml.SequenceNode}
	switch token := token.(type) {
	case nil:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: "null"}, nil
	case string:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: token, Style: yaml.DoubleQuotedStyle}, nil
	case bool, json.Number:
		return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(token)}, nil
	case json.Delim:
		if token == '{' {
			node.Kind = yaml.MappingNode
		}
	}
	for d.More() {
		child, err := decodeYAMLNode(d)
		if err != nil {
			return nil, err
		}
		if isKey := node.Kind == yaml.MappingNode && len(node.Content)%2 == 0; isKey && isPlainYAMLKey(child.Value) {
			child.Style = 0
		}
		node.Content = append(node.Content, child)
	}
	_, err = d.Token() // The closing bracket.
	return node, err
}

// isPlainYAMLKey reports whether both YAML 1.1 and 1.2 read key as a string if it is not quoted. The
// encoder still adds the quotes that the syntax requires.
func isPlainYAMLKey(key string) bool {
	key = strings.ToLower(key)
	switch key {
	case "", "null", "true", "false", "y", "n", "yes", "no", "on", "off":
		return false
	}
	return key[0] >= 'a' && key[0] <= 'z'
}

// printTable prints rows in aligned columns. The first row is the header. A cell cannot start a line,
// but the caller still formats names with humanize.Name, so that they cannot imitate columns.
func (s *session) printTable(rows ...[]string) {
	w := tabwriter.NewWriter(s.out, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = humanize.Line(cell)
		}
		_, _ = fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // Write errors are reported when s.out is flushed.
}

// printf prints to standard output. An argument with several lines must be humanize.Lines.
func (s *session) printf(format string, args ...any) {
	_, _ = s.out.WriteString(logguard.Escape(humanize.Sprintf(format, args...), "\n\t"))
}

// formatCount formats n, or returns "?" if n is negative (unknown).
func formatCount(n int64) string {
	if n < 0 {
		return "?"
	}
	return strconv.FormatInt(n, 10)
}
