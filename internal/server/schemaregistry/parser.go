package schemaregistry

import (
	"context"
	"errors"
	"strings"
	"time"

	"minikafka/internal/lib/schemaformat"
)

const (
	serializedFormat = "serialized"
	resolvedFormat   = "resolved"
	// indexTime limits the time that one registration spends on parsing the stored schemas of other subjects.
	// Later ones continue. Meanwhile an equal schema with another text may get a new ID, which is harmless.
	indexTime  = 500 * time.Millisecond
	indexBatch = 64
)

// compute runs f, which needs up to the given bytes of memory, within the limits on CPU and memory.
func (c *call) compute(ctx context.Context, bytes int64, f func()) error {
	s := c.service
	release, err := s.cpu.Acquire(ctx, c.client.Host)
	if err == nil {
		defer release()
		err = ctx.Err()
	}
	if err != nil {
		return newError(codeTimeout, "Timed out parsing and comparing schemas.")
	}
	if err := s.parsing.acquire(ctx, bytes); err != nil {
		return err
	}
	defer s.parsing.release(bytes)
	f()
	return nil
}

// parse runs schemaformat.Parse or schemaformat.ParseStored. A schema that it rejects gives 42201 or 42209.
func (c *call) parse(
	ctx context.Context, source *schemaformat.Source, parser func(*schemaformat.Source) (*schemaformat.Schema, error),
) (parsed *schemaformat.Schema, err error) {
	if len(source.Text) > schemaformat.MaxSchemaBytes {
		return nil, newError(codeTooLarge,
			"The schema has %d bytes; the limit is %d.", len(source.Text), schemaformat.MaxSchemaBytes)
	}
	if err := c.compute(ctx, schemaformat.ParseCost(source), func() { parsed, err = parser(source) }); err != nil {
		return nil, err
	}
	switch {
	case errors.Is(err, schemaformat.ErrTooLarge):
		return nil, newError(codeTooLarge, "%s %v", source.Type, err)
	case err != nil:
		return nil, newError(codeInvalidSchema, "Invalid %s schema: %s", source.Type,
			strings.TrimPrefix(err.Error(), schemaformat.ErrInvalid.Error()+": "))
	}
	return parsed, nil
}

// isUnparsable reports whether err is a property of the schema, not of the memory available now.
func isUnparsable(err error) bool {
	e, ok := errors.AsType[*apiError](err)
	return ok && !e.isMemoryLimit && (e.Code == codeInvalidSchema || e.Code == codeTooLarge)
}

// resolveSource returns the input of the parser for a schema of subject.
func (c *call) resolveSource(ctx context.Context, subject string, body schemaBody) (*schemaformat.Source, error) {
	source := &schemaformat.Source{Type: body.formatType(), Text: body.Text}
	if len(body.References) == 0 {
		return source, nil
	}
	var resolved *schemaformat.Source
	err := c.read(ctx, func(m *Machine) (err error) {
		resolved, err = m.resolveSource(subject, &body)
		return err
	})
	if err != nil {
		return nil, err
	}
	return resolved, nil
}

// parseStored returns the parsed schema of v, and sets its keys unless the error is temporary.
func (c *call) parseStored(ctx context.Context, v *version) (parsed *schemaformat.Schema, err error) {
	parsed = c.service.parsed.get(v.schema)
	if parsed != nil {
		return parsed, nil
	}
	source, err := c.resolveSource(ctx, v.subject, v.schema.schemaBody)
	if err == nil {
		parsed, err = c.parse(ctx, source, schemaformat.ParseStored)
	}
	switch {
	case isUnparsable(err):
		v.schema.keys.CompareAndSwap(nil, &parsedKeys{equal: newDigest("unparsable", v.schema.Text)})
		return nil, newError(codeInvalidSchema,
			"Stored version %d of subject '%s' cannot be parsed: %v", v.number, v.subject, err)
	case err != nil:
		if hasCode(err, codeTooLarge) { // The request is not at fault.
			err = outOfMemory()
		}
		return nil, err
	}
	v.schema.keys.CompareAndSwap(nil, newParsedKeys(parsed))
	c.service.parsed.put(v.schema, parsed, parsed.MemoryBytes())
	return parsed, nil
}

// parsedKeysOf returns the keys of v's schema. A schema that cannot be parsed equals no other.
func (c *call) parsedKeysOf(ctx context.Context, v *version) (*parsedKeys, error) {
	if v.schema.keys.Load() == nil {
		if _, err := c.parseStored(ctx, v); err != nil && !isUnparsable(err) {
			return nil, err
		}
	}
	return v.schema.keys.Load(), nil
}

// indexContext parses the stored schemas that could be equal to s, unless one is already known to be.
func (c *call) indexContext(ctx context.Context, name string, s *schema) error {
	var batch []*version
	for deadline := time.Now().Add(indexTime); ; {
		parsed := batch
		next := []*version(nil)
		err := c.read(ctx, func(m *Machine) error {
			if m.indexParsed(name, parsed); m.findEqualSchema(name, s) == nil {
				next = m.unindexedVersions(name, s.Type, indexBatch)
			}
			return nil
		})
		if err != nil || len(next) == 0 || time.Now().After(deadline) {
			return err
		}
		batch = next
		for i, v := range batch {
			if i > 0 && time.Now().After(deadline) {
				break
			}
			if _, err := c.parsedKeysOf(ctx, v); err != nil {
				return err
			}
		}
	}
}

// render returns the schema of v in the request's format.
func (c *call) render(ctx context.Context, v *version) (schemaBody, error) {
	body := v.schema.schemaBody
	name := c.format()
	lacksSerializedForm := name == serializedFormat && body.Type != schemaformat.Protobuf
	if name == "" || lacksSerializedForm {
		return body, nil
	}
	parsed, err := c.parseStored(ctx, v)
	if err != nil {
		return body, err
	}
	if err := c.compute(ctx, parsed.MemoryBytes(), func() { body.Text, err = parsed.Format(name) }); err != nil {
		return body, err
	}
	if err != nil {
		return body, newError(codeInvalidSchema, "Failed to convert the schema to the format %q: %v", name, err)
	}
	return body, nil
}
