package textfile

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"minikafka/internal/lib/javaprops"
)

// DecodeProperties is like Decode for a Java properties file, whose comments may hold any bytes. Java reads
// such a file as ISO 8859-1, so files that work with Kafka have accents of that encoding in their comments.
func DecodeProperties(name string, data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	for number, line := range javaprops.Lines(string(text)) {
		if !utf8.ValidString(line) || strings.Contains(line, "\x00") {
			return nil, encodingError(name, number)
		}
	}
	return text, err
}

// ReadProperties is like ReadFile for a Java properties file; see DecodeProperties.
func ReadProperties(path string) ([]byte, error) {
	data, err := ReadBytes(path, MaxConfigBytes)
	if err != nil {
		return nil, err
	}
	return DecodeProperties(path, data)
}
