package schema

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/registryspec"
	"minikafka/records/recordwriter"
)

// This file decides whether data has a schema. Any data that starts with a zero byte looks framed, so unless a header
// names the schema, more evidence is needed:
//   - Data of 8 bytes is a Long, unless it matches the schema and its topic can use that schema.
//   - Values often keep the schema of another topic, as dead letters do. A matching value is therefore decoded until
//     its topic has had a value that can only be a Long. Most Longs are such values.
//   - Data of 16 bytes, or with an implausible ID, has no schema if the registry lacks the ID.
//   - A copy keeps the bytes of data that does not match the schema of another topic.

// maxPlausibleID separates IDs that a registry may have issued from the first bytes of other binary data.
const maxPlausibleID = 1 << 24

// mayBeOtherData reports whether framed data has the form of other common binary data. header is the value of its
// schema ID header, or nil.
func mayBeOtherData(header, data []byte, id int) bool {
	return registryspec.MayBeLong(header, data) || header == nil && (len(data) == uuidBytes || id >= maxPlausibleID)
}

// isAbsent reports whether a lookup has shown that there is no such schema.
func isAbsent(err error) bool {
	return errors.Is(err, admin.ErrNotFound) || errors.Is(err, ErrNoRegistry)
}

// isProbablyAbsent also counts too many misses, which are evidence of other data: one in 512 random UUIDs looks framed.
func isProbablyAbsent(err error) bool { return isAbsent(err) || errors.Is(err, errTooManyMisses) }

// mayHaveSchema reports whether a failed lookup hides whether a schema exists.
func mayHaveSchema(err error) bool { return IsLookupFailure(err) && !isProbablyAbsent(err) }

// isForeign reports whether all uses of a schema are named after other topics, or after the other part of a record.
// It returns false if uses is nil, which means unknown.
func isForeign(key *schemaKey, uses []SubjectVersion) bool {
	return uses != nil && !slices.ContainsFunc(uses, func(use SubjectVersion) bool {
		return registryspec.CanServe(baseSubject(use.Subject), TopicSubject(key.topic, key.isKey))
	})
}

// noteLong records that the data for key is a Long.
func (d *Decoder) noteLong(key *schemaKey) {
	if key.isKey || d.hasLongValues[key.topic] {
		return
	}
	if d.hasLongValues == nil {
		d.hasLongValues = map[string]bool{}
	}
	d.hasLongValues[key.topic] = true
}

func baseSubject(subject string) string {
	_, name := SplitContext(subject)
	return name
}

// findUses returns the versions that have the schema v, or nil if the registry cannot list them.
func (d *Decoder) findUses(ctx context.Context, key *schemaKey, v *Version) ([]SubjectVersion, error) {
	cannotTell := func(err error) bool { return errors.Is(err, errNoEndpoint) || errors.Is(err, ErrDenied) }
	own := ContextPrefix(d.Context) + TopicSubject(key.topic, key.isKey)
	if key.guid == "" {
		uses, err := d.Registry.UsesOfID(ctx, key.id, own)
		if errors.Is(err, admin.ErrNotFound) { // Some registries treat the subject as a filter.
			uses, err = d.Registry.UsesOfID(ctx, key.id, "")
		}
		if !cannotTell(err) {
			return uses, ignoreNotFound(err)
		}
	}
	found, err := d.Registry.Lookup(ctx, own, &v.Definition, false)
	if cannotTell(err) {
		return nil, nil
	} else if found == nil {
		return nil, err
	}
	return []SubjectVersion{{own, found.Version}}, nil
}

// framedPart is a key or a value, with its schema.
type framedPart struct {
	registryspec.Framed
	key    schemaKey
	schema *schemaformat.Schema // Nil if the data has no schema.
	// holder is the header value or the data that starts with the prefix.
	holder *[]byte
}

// findSchema returns the schema of the key or the value of r. It decodes the data only if that is in doubt.
func (d *Decoder) findSchema(ctx context.Context, r *kgo.Record, isKey bool) (p framedPart, err error) {
	if p.holder = &r.Value; isKey {
		p.holder = &r.Key
	}
	data, header := *p.holder, recordwriter.SchemaHeader(r, isKey)
	if header != nil {
		p.holder = &r.Headers[recordwriter.SchemaHeaderIndex(r, isKey)].Value
	}
	var isFramed bool
	if p.Framed, isFramed, _ = registryspec.ParseFramed(header, data); !isFramed { // An invalid header names no schema.
		return p, nil
	}
	p.key = schemaKey{topic: r.Topic, isKey: isKey, id: p.ID, guid: p.GUID, needsUses: true}
	entry := d.lookup(ctx, &p.key)
	isLong, isAmbiguous := registryspec.MayBeLong(header, data), mayBeOtherData(header, data, p.ID)
	matches := func() bool {
		_, err := entry.schema.Decode(p.Payload, d.MaxBytes)
		return err == nil || errors.Is(err, schemaformat.ErrTooLarge)
	}
	switch {
	case isAmbiguous && isProbablyAbsent(entry.err):
	case isAbsent(entry.err):
		err = admin.Errorf(ErrUnknownID, "it seems to have %s, but %v", p.key.String(), entry.err)
	case entry.err != nil:
		err = entry.err
	case isLong && (entry.isForeign || !matches()):
	case header != nil || !entry.isForeign || entry.hasWriteRules || matches(): // A rule can encrypt the payload.
		p.schema = entry.schema
	case !isAmbiguous:
		err = admin.Errorf(ErrUnknownID, "it seems to have %s, but that belongs to another topic and does not match",
			p.key.String())
	}
	return p, err
}
