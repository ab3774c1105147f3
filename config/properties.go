package config

import (
	"minikafka/internal/lib/javaprops"
	"minikafka/internal/lib/textfile"
)

// ParseProperties parses a Java properties file in UTF-8, or in UTF-16 with a byte order mark. The last duplicate
// key wins. The error is an *Error.
func ParseProperties(data []byte) (map[string]string, error) {
	text, err := textfile.DecodeProperties("", data)
	if err != nil {
		return nil, &Error{Text: err.Error()}
	}
	props, err := javaprops.Parse(text)
	if err != nil {
		return nil, &Error{Text: `Malformed \uxxxx encoding.`} // Java's message
	}
	return props, nil
}
