// Package recordgen generates plausible JSON records for a schema, or like a sample.
package recordgen

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"minikafka/internal/lib/schemaformat"
)

// Example is a sample for a user who has neither a schema nor a record.
const Example = `{"id":1,"customer":{"name":"Ada Lovelace","email":"ada@example.com","country":"GB"},` +
	`"items":[{"product":"tea","quantity":2,"price":4.50}],"status":"paid","createdAt":"2026-01-01T09:30:00Z"}`

const (
	// maxAttempts limits the values that are tried for a record. Later ones have fewer optional parts.
	maxAttempts = 200
	// maxChecks limits the parts of a record that are validated by themselves, in all attempts.
	maxChecks = 20_000
	// month is the range of the times.
	month = 30 * 24 * time.Hour
)

var errTooLarge = fmt.Errorf("its required parts are %w or too deeply nested", schemaformat.ErrTooLarge)

// Generator generates numbered records. It is safe for concurrent use.
type Generator struct {
	shape  *schemaformat.Shape
	encode func(json []byte) ([]byte, error)
	seed   uint64
	// Times lie in the month before end.
	end time.Time
}

// New returns a Generator of values that have a shape and that encode, unless nil, accepts. With the same seed, it
// generates the same records. A nil seed is a random one, whose records have recent times.
func New(shape *schemaformat.Shape, encode func(json []byte) ([]byte, error), seed *int64) *Generator {
	if encode == nil {
		encode = func(json []byte) ([]byte, error) { return json, nil }
	}
	if seed == nil {
		return &Generator{shape, encode, rand.Uint64(), time.Now()} //nolint:gosec // The records are no secret.
	}
	return &Generator{shape, encode, uint64(*seed), time.Date(2026, time.February, 1, 0, 0, 0, 0, time.UTC)}
}

func (g *Generator) newBuilder(number int) *builder {
	// The factor gives consecutive numbers unrelated states.
	const spread = 0x9e3779b97f4a7c15
	b := &builder{number: number, out: make([]byte, 0, 256), mismatches: map[*schemaformat.Shape]int{}}
	b.Random = schemaformat.Random{
		Rand:  rand.New(rand.NewPCG(g.seed*spread, uint64(number)*spread)), //nolint:gosec // It must be reproducible.
		Start: g.end.Add(-month), End: g.end, Word: b.noun, Mailbox: b.mailbox,
	}
	return b
}

// Generate returns the JSON of the record with a number, which counts from 1, and its encoding.
func (g *Generator) Generate(number int) (text, encoded []byte, err error) {
	b := g.newBuilder(number)
	attempts := maxAttempts
	if g.shape.Check != nil { // Each attempt repeats its invalid parts.
		attempts = maxAttempts / 8
	}
	for attempt := range attempts {
		b.out, b.pressure, b.isTooLarge = b.out[:0], attempt*attempt, false
		b.appendValue(g.shape, fieldName{}, 0)
		if b.isTooLarge || len(b.out) > maxBytes {
			if err = errTooLarge; attempt >= maxAttempts/10 {
				return nil, nil, fmt.Errorf("failed to generate a record: %w", err)
			}
			continue
		}
		if encoded, err = g.encode(b.out); err == nil {
			return b.out, encoded, nil
		}
		if errors.Is(err, schemaformat.ErrWriteRule) { // It rejects every record.
			return nil, nil, err
		}
		b.checksParts = true
	}
	return nil, nil, fmt.Errorf("failed to generate a valid record in %d attempts; give a sample record too: %w",
		attempts, err)
}
