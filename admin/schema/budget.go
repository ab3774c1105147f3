package schema

import (
	"errors"
	"sync"

	"minikafka/admin"
	"minikafka/schemaregistry/format"
)

// limits bounds the memory that one Resolver or Decoder uses.
type limits struct {
	textBytes  int   // The texts of a schema's transitive references.
	parseBytes int64 // The format.ParseCost of a schema, which is at least three times what it retains.
	cacheBytes int64 // The parsed schemas of a Decoder.
}

// Budget bounds the memory of Clients that serve concurrent requests in a broker. Parsing, decoding and encoding
// can need many times the size of their input, so only one of them runs at a time. The Clients also accept only
// smaller schemas. The zero value is ready for use. A nil *Budget means a process with one user.
type Budget struct{ mu sync.Mutex }

// WithBudget returns a Client whose Resolvers, Decoders and Encoders share b.
func (c *Client) WithBudget(b *Budget) *Client {
	limited := *c
	limited.budget = b
	return &limited
}

func (b *Budget) limits() limits {
	if b == nil {
		return limits{textBytes: 16 << 20, parseBytes: 1 << 40, cacheBytes: 16 << 20}
	}
	return limits{textBytes: 2 << 20, parseBytes: 32 << 20, cacheBytes: 8 << 20}
}

// run calls compute, which must not block, while no other computation of b runs.
func (b *Budget) run(compute func()) {
	if b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
	}
	compute()
}

// parse calls format.Parse or format.ParseStored within b.
func (b *Budget) parse(
	parse func(*format.Source) (*format.Schema, error), source *format.Source,
) (parsed *format.Schema, err error) {
	b.run(func() {
		if limit := b.limits().parseBytes; format.ParseCost(source) > limit {
			err = admin.Errorf(errors.Join(admin.ErrRejected, format.ErrTooLarge),
				"parsing the schema can need more than the limit of %d MiB; use the minikafka command", limit>>20)
		} else {
			parsed, err = parse(source)
		}
	})
	return parsed, err
}
