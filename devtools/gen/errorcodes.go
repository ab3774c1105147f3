package main

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/schemadef"
)

// errorCodes writes protocol/errorcodes_gen.go: loops over the error codes of each API's answer, as kmsg has them.
func errorCodes(all []*schemadef.Message) string {
	c := &codec{}
	c.p("%s\npackage protocol\n", generated)
	c.p("import \"github.com/twmb/franz-go/pkg/kmsg\"\n")
	c.p("// eachErrorCode calls failed for each error code of an answer in its version, and returns how many others are 0.")
	c.p("func eachErrorCode(resp kmsg.Response, version int16, failed func(code int16)) (fine int) {\nswitch r := resp.(type) {")
	for _, m := range all {
		resp := kmsg.ResponseForKey(m.Key)
		if m.MaxVersion < m.MinVersion || resp == nil {
			continue
		}
		t := reflect.TypeOf(resp).Elem()
		if loops := codesIn(t, "r", 0, codeOnTop(m)); loops != "" {
			c.p("case *kmsg.%s:\n%s", t.Name(), loops)
		}
	}
	c.p("}\nreturn fine\n}")
	return c.String()
}

// codeOnTop is the condition under which an answer has an error code for all of it; "": in every version.
func codeOnTop(m *schemadef.Message) string {
	var with []int16
	for v := m.MinVersion; v <= m.MaxVersion; v++ {
		if l := m.LayoutAt("response", v); l != nil && slices.ContainsFunc(l.Fields, func(f schemadef.Field) bool { return f.Name == "error_code" }) {
			with = append(with, v)
		}
	}
	switch {
	case len(with) == 0:
		return "false"
	case with[0] == m.MinVersion && with[len(with)-1] == m.MaxVersion:
		return ""
	case with[0] == m.MinVersion:
		return fmt.Sprintf("version <= %d", with[len(with)-1])
	case with[len(with)-1] == m.MaxVersion:
		return fmt.Sprintf("version >= %d", with[0])
	}
	return fmt.Sprintf("version >= %d && version <= %d", with[0], with[len(with)-1])
}

// codesIn is the code that looks at a struct and at the arrays in it; "": there are no error codes. condition is for its own one.
func codesIn(t reflect.Type, expr string, depth int, condition string) string {
	var b strings.Builder
	for i := range t.NumField() {
		f := t.Field(i)
		switch {
		case f.Name == "ErrorCode" && condition == "":
			fmt.Fprintf(&b, "fine += lookAtCode(%s.ErrorCode, failed)\n", expr)
		case f.Name == "ErrorCode" && condition != "false":
			fmt.Fprintf(&b, "if %s {\nfine += lookAtCode(%s.ErrorCode, failed)\n}\n", condition, expr)
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			elem := string(rune('a' + depth))
			if inner := codesIn(f.Type.Elem(), elem, depth+1, ""); inner != "" {
				fmt.Fprintf(&b, "for i := range %s.%s {\n%s := &%s.%s[i]\n%s}\n", expr, f.Name, elem, expr, f.Name, inner)
			}
		}
	}
	return b.String()
}
