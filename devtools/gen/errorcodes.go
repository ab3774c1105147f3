package main

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/schemadef"
)

// generateErrorCodes returns the source of protocol/errorcodes_gen.go, which iterates over the
// error codes of the responses that are too frequent or too large for reflection.
func generateErrorCodes(all []*schemadef.Message) string {
	withoutReflection := []kmsg.Key{kmsg.Produce, kmsg.Fetch, kmsg.Metadata, kmsg.ShareFetch, kmsg.ShareAcknowledge}
	var loops, conditions strings.Builder
	for _, m := range all {
		resp := kmsg.ResponseForKey(m.Key)
		if m.MaxVersion < m.MinVersion || resp == nil {
			continue
		}
		t := reflect.TypeOf(resp).Elem()
		_, hasErrorCode := t.FieldByName("ErrorCode")
		switch condition := topLevelErrorCondition(m); {
		case slices.Contains(withoutReflection, kmsg.Key(m.Key)):
			fmt.Fprintf(&loops, "case *kmsg.%s:\n%s", t.Name(), errorCodeLoops(t, "r", 0, condition))
		case hasErrorCode && condition != "":
			fmt.Fprintf(&conditions, "case *kmsg.%s:\nhasTopLevelCode := %s\n", t.Name(), condition)
			conditions.WriteString("return reflectErrorCodes(r, hasTopLevelCode, failed)\n")
		}
	}
	c := &codeWriter{}
	c.linef("%s\npackage protocol\n", generatedHeader)
	c.linef("import \"github.com/twmb/franz-go/pkg/kmsg\"\n")
	c.linef("// eachErrorCode calls failed for each nonzero error code in a response of the given version, and\n// returns the number of zero codes.")
	c.linef("func eachErrorCode(resp kmsg.Response, version int16, failed func(code int16)) (successes int) {\nswitch r := resp.(type) {")
	c.linef("%s%sdefault:\nreturn reflectErrorCodes(r, true, failed)", &loops, &conditions)
	c.linef("}\nreturn successes\n}")
	return c.String()
}

// topLevelErrorCondition returns the Go expression for the response versions that have a top-level
// error code, or "" if all versions do.
func topLevelErrorCondition(m *schemadef.Message) string {
	var versions []int16
	for v := m.MinVersion; v <= m.MaxVersion; v++ {
		l := m.LayoutAt("response", v)
		if l != nil && slices.ContainsFunc(l.Fields, func(f schemadef.Field) bool { return f.Name == "error_code" }) {
			versions = append(versions, v)
		}
	}
	switch {
	case len(versions) == 0:
		return "false"
	case versions[0] == m.MinVersion && versions[len(versions)-1] == m.MaxVersion:
		return ""
	case versions[0] == m.MinVersion:
		return fmt.Sprintf("version <= %d", versions[len(versions)-1])
	case versions[len(versions)-1] == m.MaxVersion:
		return fmt.Sprintf("version >= %d", versions[0])
	}
	return fmt.Sprintf("version >= %d && version <= %d", versions[0], versions[len(versions)-1])
}

// errorCodeLoops returns code that visits the error codes of a struct and its nested arrays, or ""
// if there are none. condition guards the struct's own ErrorCode field.
func errorCodeLoops(t reflect.Type, expr string, depth int, condition string) string {
	var b strings.Builder
	for i := range t.NumField() {
		f := t.Field(i)
		switch {
		case f.Name == "ErrorCode" && condition == "":
			fmt.Fprintf(&b, "successes += visitErrorCode(%s.ErrorCode, failed)\n", expr)
		case f.Name == "ErrorCode" && condition != "false":
			fmt.Fprintf(&b, "if %s {\nsuccesses += visitErrorCode(%s.ErrorCode, failed)\n}\n", condition, expr)
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			elem := string(rune('a' + depth))
			if inner := errorCodeLoops(f.Type.Elem(), elem, depth+1, ""); inner != "" {
				fmt.Fprintf(&b, "for i := range %s.%s {\n%s := &%s.%s[i]\n%s}\n",
					expr, f.Name, elem, expr, f.Name, inner)
			}
		}
	}
	return b.String()
}
