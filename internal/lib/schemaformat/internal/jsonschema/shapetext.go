package jsonschema

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"

	"minikafka/internal/lib/schemaformat/internal/jsontree"
	"minikafka/internal/lib/schemaformat/internal/shape"
	"minikafka/internal/lib/timelayout"
)

// mergeString sets the limits and the meaning of a string, or of a value that has no type.
func (b *shapeBuilder) mergeString(s *shape.Shape, applied, leaves []*node) {
	narrow(s, leaves, jsontree.String)
	for _, n := range leaves {
		if n.pattern != nil {
			s.SetPattern(n.pattern.source)
		}
	}
	switch s.Format {
	case "date":
		s.Time = timelayout.ISO(timelayout.Date, 0)
	case "time":
		s.Time = shape.ZonedClock()
	case "date-time":
		s.Time = timelayout.ISO(timelayout.Instant, 0)
	case "idn-email":
		s.Format = shape.Email
	case "url", "iri", "uri-reference", "iri-reference":
		s.Format = shape.URI
	case "idn-hostname":
		s.Format = shape.Hostname
	case "byte": // OpenAPI
		s.Format = shape.Base64
	}
	for _, n := range applied {
		if encoding, _ := n.json.GetString("contentEncoding"); encoding == shape.Base64 {
			s.Format = cmp.Or(s.Format, encoding)
		}
	}
	if s.Pattern != "" || s.Time.Kind != timelayout.None {
		s.Time = b.findLayout(s.Time, leaves)
	}
}

// findLayout returns the layout of the times that leaves accept. declared is that of their format, if they have one.
func (b *shapeBuilder) findLayout(declared timelayout.Layout, leaves []*node) timelayout.Layout {
	accepts := func(text string) bool {
		return b.prober.validateAll(leaves, &jsontree.Value{Kind: jsontree.String, Text: text}, nil, nil) == nil
	}
	isDeclared := declared.Kind != timelayout.None
	if isDeclared && accepts(declared.Example()) {
		return declared
	}
	layouts := timelayout.Common()
	ofDeclaredKind := slices.DeleteFunc(slices.Clone(layouts), func(l timelayout.Layout) bool {
		return l.Kind != declared.Kind
	})
	for _, l := range slices.Concat(ofDeclaredKind, layouts) {
		example := l.Example()
		if !accepts(example) {
			continue
		}
		// Without a format, the pattern must insist on the separators, and on the number of digits before them.
		i := strings.IndexAny(example, "-/:")
		last := strings.LastIndexAny(example[:min(len(example), len(time.DateOnly))], "-/:")
		needsSeparator := func(i int) bool { return i > 0 && !accepts(example[:i]+"0"+example[i+1:]) }
		if isDeclared || needsSeparator(i) && needsSeparator(last) && !accepts(example[1:]) {
			return l
		}
	}
	return declared
}

// partValidator validates the parts of records for the shapes of one schema, and keeps their compiled patterns.
type partValidator struct {
	tracksEvaluation bool

	mu      sync.Mutex
	matcher matcher
}

// bind returns the Check of a shape that satisfies schemas. Once a check has exceeded its budget, the function accepts
// everything, and leaves the decision to Encode.
func (c *partValidator) bind(schemas []*node) func([]byte) bool {
	const baseSteps, stepsPerByte = 500_000, 100
	isTooSlow := false
	return func(text []byte) bool {
		value, err := jsontree.ParseRecord(text)
		if err != nil {
			return false
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if isTooSlow {
			return true
		}
		v := validator{matcher: c.matcher, tracksEvaluation: c.tracksEvaluation}
		v.steps = min(baseSteps+stepsPerByte*len(text), maxValidationSteps)
		err = v.validateAll(schemas, value, nil, nil)
		c.matcher, isTooSlow = v.matcher, v.abort != nil
		return err == nil || isTooSlow
	}
}
