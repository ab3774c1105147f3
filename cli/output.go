package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"minikafka/internal/logguard"
)

// printResult prints result as JSON or YAML, or calls table, depending on --output.
func (s *session) printResult(result any, table func()) error {
	if s.output == "table" {
		table()
		return nil
	}
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	encoder.SetIndent("", "  ")
	if err := encoder.Encode(result); err != nil {
		return err
	}
	if s.output == "yaml" {
		d := json.NewDecoder(&text)
		d.UseNumber()
		return writeYAML(s.out, d, "", "")
	}
	_, err := text.WriteTo(s.out)
	return err
}

// writeYAML converts the next JSON value of d to YAML. prefix precedes the first line and indent
// precedes the following lines.
func writeYAML(out *bufio.Writer, d *json.Decoder, prefix, indent string) error {
	token, err := d.Token()
	if err != nil {
		return err
	}
	bracket, nested := token.(json.Delim)
	if !nested {
		text, err := json.Marshal(token) // JSON scalars are valid YAML.
		_, _ = fmt.Fprintf(out, "%s%s\n", prefix, text)
		return err
	}
	if !d.More() {
		_, _ = fmt.Fprintf(out, "%s%s", prefix, map[json.Delim]string{'{': "{}\n", '[': "[]\n"}[bracket])
	} else if strings.HasSuffix(prefix, ": ") {
		_, _ = fmt.Fprintln(out, strings.TrimSuffix(prefix, " "))
		prefix = indent
	}
	for d.More() {
		item := "- "
		if bracket == '{' {
			name, err := d.Token()
			if err != nil {
				return err
			}
			item = fmt.Sprintf("%s: ", name)
		}
		if err := writeYAML(out, d, prefix+item, indent+"  "); err != nil {
			return err
		}
		prefix = indent
	}
	_, err = d.Token()
	return err
}

// printTable prints rows in aligned columns. The first row is the header.
func (s *session) printTable(rows ...[]string) {
	w := tabwriter.NewWriter(s.out, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = logguard.Escape(cell, "") // Group and client IDs can contain any character.
		}
		_, _ = fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // Write errors are reported when s.out is flushed.
}

func (s *session) printf(format string, args ...any) {
	_, _ = s.out.WriteString(logguard.Escape(fmt.Sprintf(format, args...), "\n\t"))
}

// formatCount formats n, or returns "?" if n is negative (unknown).
func formatCount(n int64) string {
	if n < 0 {
		return "?"
	}
	return strconv.FormatInt(n, 10)
}

// formatBytes formats a size with a decimal unit, or returns "?" if n is negative (unknown).
func formatBytes(n int64) string {
	switch {
	case n < 0:
		return "?"
	case n < 1000:
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n), -1
	for value >= 999.95 && unit < 3 {
		value, unit = value/1000, unit+1
	}
	return fmt.Sprintf("%.1f %cB", value, "kMGT"[unit])
}

// formatIDs returns ids as a comma-separated list.
func formatIDs(ids []int32) string {
	parts := make([]string, len(ids))
	for i, id := range ids {
		parts[i] = strconv.Itoa(int(id))
	}
	return strings.Join(parts, ",")
}
