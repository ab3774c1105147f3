package textfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func TestDecodeHonorsByteOrderMark(t *testing.T) {
	for _, data := range []string{
		"é=1\n", "\ufeffé=1\n", "\xff\xfe\xe9\x00=\x001\x00\n\x00", "\xfe\xff\x00\xe9\x00=\x001\x00\n",
	} {
		text, err := Decode("f", []byte(data))
		require.NoError(t, err)
		require.Equal(t, "é=1\n", string(text))
		text, err = io.ReadAll(NewReader("f", iotest.OneByteReader(strings.NewReader(data))))
		require.NoError(t, err)
		require.Equal(t, "é=1\n", string(text))
	}
}

func TestDecodeRejectsOtherEncodings(t *testing.T) {
	for data, line := range map[string]string{
		"a\ncaf\xe9\nb":                       "2",
		"\ufeffa\n\ncaf\xe9":                  "3",
		"a\x00=\x001\x00":                     "1", // UTF-16 without a mark.
		"\xff\xfe\x00\x00a\x00\x00\x00":       "1", // UTF-32.
		strings.Repeat("é\n", 9999) + "\xffa": "10000",
	} {
		_, err := Decode("f", []byte(data))
		require.ErrorContains(t, err, "f: line "+line+" is not UTF-8 text; save it as UTF-8")
		require.Equal(t, strings.Contains(data, "\x00"), strings.Contains(err.Error(), "iconv -f UTF-16LE"), err)
	}
}

func TestReadConvertsOnlyCRLineEnds(t *testing.T) {
	for data, want := range map[string]string{"// a\rb\r": "// a\nb\n", "a\r\nb\rc": "a\r\nb\rc"} {
		text, err := Read("f", strings.NewReader(data), 100)
		require.NoError(t, err)
		require.Equal(t, want, string(text))
	}
}

func TestCSVReaderLimitsEachRowExactly(t *testing.T) {
	row := strings.Repeat("a", 9999)
	r := NewCSVReader("f", strings.NewReader("h\n"+row+"\n"+row+"\n"+row+"a\n"), 10_000)
	for _, want := range []string{"h", row, row} {
		fields, err := r.Read()
		require.NoError(t, err)
		require.Equal(t, []string{want}, fields)
	}
	_, err := r.Read()
	require.ErrorIs(t, err, ErrTooLarge)
}

// endless is a stream of one line that never ends.
type endless struct{}

func (endless) Read(p []byte) (int, error) { return copy(p, strings.Repeat("a", len(p))), nil }

func TestLimitsAreEnforcedAndNamed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	require.NoError(t, os.WriteFile(path, []byte("12345"), 0o600))
	text, err := ReadFile(path, 5)
	require.NoError(t, err)
	require.Equal(t, "12345", string(text))
	_, err = ReadFile(path, 4)
	require.EqualError(t, err, path+" is larger than the limit of 4 B")

	_, err = Read("f", endless{}, 1<<20)
	require.EqualError(t, err, "f is larger than the limit of 1 MiB")
	_, err = readCSV(endless{})
	require.ErrorIs(t, err, ErrTooLarge)
	_, err = readCSV(io.MultiReader(strings.NewReader("a,b\n1,\""), endless{}))
	require.ErrorIs(t, err, ErrTooLarge)
	rows, err := readCSV(strings.NewReader(strings.Repeat("a,b\n", 9999)))
	require.NoError(t, err)
	require.Len(t, rows, 9999)
}

func readCSV(input io.Reader) (rows [][]string, _ error) {
	r := NewCSVReader("f", input, 1000)
	for {
		row, err := r.Read()
		if errors.Is(err, io.EOF) {
			return rows, nil
		} else if err != nil {
			return rows, err
		}
		rows = append(rows, row)
	}
}

func TestCSVReaderReadsSpreadsheetForms(t *testing.T) {
	for _, data := range []string{
		"a,\"b,c\"\n1,\n",
		"\ufeffa,\"b,c\"\r\n1,",
		"\n \na;\"b,c\"\n;\n\n1;\n",
		"a;b,c\n\n1;\n",
		"sep=|\na|b,c\n1|\n",
		"sep=;\r\na;b,c\r\n1;\r\n",
		"a\t\"b,c\"\n1\t\n",
		"a|b,c\n1|\n",
		"a,\"b,c\"\r\r1,\r",
		"sep=;\ra;b,c\r1;",
		"a,\"b,c\"\r\r\n1,\r\r\n",
		"a, \"b,c\" \n\"\",\"\"\n1,",
	} {
		rows, err := readCSV(strings.NewReader(data))
		require.NoError(t, err, data)
		require.Equal(t, [][]string{{"a", "b,c"}, {"1", ""}}, rows, data)
	}
}

func TestCSVReaderKeepsQuotedFieldsExactly(t *testing.T) {
	r := NewCSVReader("f", strings.NewReader("a,b,c\r\n\"x\r\n\n\"\"y\",\"\",\r\n"), 100)
	_, err := r.Read()
	require.NoError(t, err)
	cells, err := r.ReadCells()
	require.NoError(t, err)
	require.Equal(t, []CSVCell{{"x\r\n\n\"y", true}, {"", true}, {"", false}}, cells)
	require.Equal(t, []int{2, 4}, []int{r.Line(), r.LastLine()})
}

func TestCSVReaderTakesLineEndFromFirstRow(t *testing.T) {
	for data, want := range map[string][][]string{
		"a,b\r\"x\ny\",\"z\r\"\r": {{"a", "b"}, {"x\ny", "z\r"}},
		"\"a\r\",b\nx\ry,z\n":     {{"a\r", "b"}, {"x\ry", "z"}},
		"sep= \na b c\n1  \"2\"":  {{"a", "b", "c"}, {"1", "", "2"}},
	} {
		rows, err := readCSV(strings.NewReader(data))
		require.NoError(t, err, data)
		require.Equal(t, want, rows)
	}
}

func TestCSVReaderCountsFieldsWithoutStoringThem(t *testing.T) {
	r := NewCSVReader("f", strings.NewReader("a,b\n"+strings.Repeat("x,", 1e6)), 4<<20)
	_, err := r.Read()
	require.NoError(t, err)
	_, err = r.Read()
	require.ErrorContains(t, err, "line 2 has 1000001 fields")
	require.Len(t, r.cells, maxCSVFields)
}

func TestCSVReaderNamesTheLine(t *testing.T) {
	for data, want := range map[string]string{
		"\nTitle\na,b\n":                    "f: line 3 has 2 fields separated by ',', but line 2 has 1",
		"id;Name, first, last\n9;a, b, c\n": "such as sep=;",
		"id;Price, EUR\n1;9,50\n":           "such as sep=;",
		"a;b,c\n":                           "f: line 1 has several of the separators",
		"a,b\n1,\"2\n3\n":                   `f: line 2: extraneous or missing "`,
		"a,b\n1,\xe9\n":                     "f: line 2 is not UTF-8",
	} {
		_, err := readCSV(strings.NewReader(data))
		require.ErrorContains(t, err, want)
	}
}

func TestPropertiesMayHaveISO88591OnlyInComments(t *testing.T) {
	text, err := DecodeProperties("f", []byte("\ufeff# Gr\xf6\xdfe\na=é\n"))
	require.NoError(t, err)
	require.Equal(t, "# Gr\xf6\xdfe\na=é\n", string(text))
	for _, data := range []string{"#\r\na=caf\xe9", "a=\\\n#\xe9\\\nb", "#\x00\n\x00a\x00=\x001\x00"} {
		_, err = DecodeProperties("f", []byte(data))
		require.ErrorContains(t, err, "f: line 2 is not UTF-8 text; save it as UTF-8")
	}
}

func TestPathThatLostItsBackslashesIsExplained(t *testing.T) {
	for path, isExplained := range map[string]bool{"C:\tempca.pem": true, "C:certsca.pem": true, "ca.pem": false} {
		_, err := ReadBytes(path, 1)
		require.Error(t, err)
		require.Equal(t, isExplained, strings.Contains(err.Error(), "backslash"), err)
	}
}
