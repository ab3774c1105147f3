package schema

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin"
	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/spec/registryspec"
)

// ErrUnknownID is wrapped by the error for data that seems to have a schema ID which the source cannot explain.
var ErrUnknownID = errors.New("unknown schema ID")

// ErrOtherRules is wrapped by the error for a schema whose copy would have other rules for writes. Records would then
// skip a rule of the destination, or its producers one of the source.
var ErrOtherRules = errors.New("the destination has other schema rules")

// Copier gives copies of records the schema IDs of another registry, in which it registers their schemas. It only
// reads from the source. It is not safe for concurrent use.
type Copier struct {
	From, To *Decoder
	// IsSameRegistry is true if From and To use one registry.
	IsSameRegistry bool
	// OnRegister is called for each version that the Copier adds.
	OnRegister func(*Version)

	prefixes map[prefixKey][]byte
	versions map[versionKey]*Version
	checked  []prefixKey // Those that Check has found, in order.
}

type prefixKey struct {
	schemaKey
	copyTopic string
}

type versionKey struct {
	source      SubjectVersion
	copySubject string
}

// IdentifyKey returns a digest of the key of r that does not depend on the ID which a registry has given its schema.
func (d *Decoder) IdentifyKey(ctx context.Context, r *kgo.Record) (digest [sha256.Size]byte, _ error) {
	switch p, err := d.findSchema(ctx, r, true /* isKey */); {
	case err != nil && !errors.Is(err, ErrUnknownID):
		return digest, err
	case p.schema != nil:
		return sha256.Sum256(append([]byte(p.schema.EquivalenceKey()), p.Payload...)), nil
	}
	return sha256.Sum256(r.Key), nil
}

// ShapeOf returns the shape of a key or a value of topic that d has decoded with a schema ID.
func (d *Decoder) ShapeOf(
	ctx context.Context, topic string, isKey bool, decoded *admin.Decoded,
) (*schemaformat.Shape, error) {
	entry := d.lookup(ctx, &schemaKey{topic: topic, isKey: isKey, id: decoded.SchemaID, guid: decoded.SchemaGUID})
	if entry.err != nil {
		return nil, entry.err
	}
	return entry.schema.Shape(decoded.Message)
}

// Check returns the error that Rewrite would return for the source's schemas, and changes neither r nor a registry.
func (c *Copier) Check(ctx context.Context, r *kgo.Record, topic string) error {
	return c.visitSchemas(ctx, r, func(p framedPart) error {
		if key := (prefixKey{p.key, topic}); !slices.Contains(c.checked, key) {
			c.checked = append(c.checked, key)
		}
		return nil
	})
}

// RegisterChecked registers the schemas that Check has found.
func (c *Copier) RegisterChecked(ctx context.Context) error {
	for _, key := range c.checked {
		if _, err := c.findPrefix(ctx, key); err != nil {
			return fmt.Errorf("topic %s: %w", key.topic, err)
		}
	}
	return nil
}

// Rewrite replaces the schema IDs of r for a copy in topic. r.Topic is the source's topic.
// After an error that wraps ErrUnknownID, the other part of r has been rewritten.
func (c *Copier) Rewrite(ctx context.Context, r *kgo.Record, topic string) error {
	return c.visitSchemas(ctx, r, func(p framedPart) error {
		prefix, err := c.findPrefix(ctx, prefixKey{p.key, topic})
		if err == nil && !bytes.Equal(prefix, p.Prefix) {
			*p.holder = slices.Concat(prefix, (*p.holder)[len(p.Prefix):])
		}
		return err
	})
}

// visitSchemas calls visit for the key and the value of r, if they have a schema that the source knows.
func (c *Copier) visitSchemas(ctx context.Context, r *kgo.Record, visit func(framedPart) error) (unknown error) {
	for _, isKey := range []bool{true, false} {
		switch p, err := c.From.findSchema(ctx, r, isKey); {
		case errors.Is(err, ErrUnknownID):
			unknown = err
		case err != nil:
			return fmt.Errorf("failed to read its schema from the source: %w", err)
		case p.schema != nil:
			if err := visit(p); err != nil {
				return err
			}
		}
	}
	return unknown
}

// findPrefix returns the destination's prefix for a schema. It registers the schema if necessary.
func (c *Copier) findPrefix(ctx context.Context, key prefixKey) ([]byte, error) {
	if prefix, ok := c.prefixes[key]; ok {
		return prefix, nil
	}
	prefix, err := c.copySchema(ctx, key)
	if err != nil {
		return nil, fmt.Errorf("failed to copy %s: %w", new(key.schemaKey), err)
	}
	c.prefixes[key] = prefix
	return prefix, nil
}

// HaveSameData reports whether the key and the value of copied are those that Rewrite makes of source.
func (c *Copier) HaveSameData(ctx context.Context, source, copied *kgo.Record) (bool, error) {
	for _, isKey := range []bool{true, false} {
		a, errA := c.From.findSchema(ctx, source, isKey)
		b, errB := c.To.findSchema(ctx, copied, isKey)
		for _, err := range []error{errA, errB} {
			if err != nil && !errors.Is(err, ErrUnknownID) {
				return false, err
			}
		}
		dataA, dataB := source.Value, copied.Value
		if isKey {
			dataA, dataB = source.Key, copied.Key
		}
		isRewritten := a.schema != nil && b.schema != nil && bytes.Equal(a.Payload, b.Payload) &&
			a.schema.EquivalenceKey() == b.schema.EquivalenceKey()
		// The evidence for the schema of a possible Long can have been weaker in an earlier run.
		isKept := (a.schema == nil || a.mayBeLong) && bytes.Equal(dataA, dataB)
		if !isRewritten && !isKept {
			return false, nil
		}
	}
	return true, nil
}

// copySchema registers a schema at the destination, and returns its prefix there.
func (c *Copier) copySchema(ctx context.Context, key prefixKey) ([]byte, error) {
	if c.prefixes == nil {
		c.prefixes, c.versions = map[prefixKey][]byte{}, map[versionKey]*Version{}
	}
	source, err := c.From.read(ctx, &key.schemaKey)
	if err != nil {
		return nil, err
	}
	uses := source.uses

	// Serializers name a subject after the topic, after the record's type, or after both.
	subject := TopicSubject(key.copyTopic, key.isKey)
	i := slices.IndexFunc(uses, func(use SubjectVersion) bool {
		return baseSubject(use.Subject) == TopicSubject(key.topic, key.isKey)
	})
	if i < 0 {
		i = slices.IndexFunc(uses, func(use SubjectVersion) bool {
			return !registryspec.IsTopicSubject(use.Subject)
		})
		if i >= 0 {
			subject = baseSubject(uses[i].Subject)
			if typeName, ok := strings.CutPrefix(subject, key.topic+"-"); ok {
				subject = key.copyTopic + "-" + typeName
			}
		}
	}
	var copied *Version
	if i >= 0 {
		copied, err = c.copyVersion(ctx, versionKey{uses[i], subject})
	} else {
		copied, err = c.register(ctx, source.version, subject, nil)
	}
	if err != nil {
		return nil, err
	}
	if guid, _ := hex.DecodeString(strings.ReplaceAll(copied.guid, "-", "")); key.guid != "" && len(guid) == uuidBytes {
		return registryspec.FrameGUID(guid), nil
	}
	return registryspec.Frame(copied.ID, nil), nil
}

// copyVersion returns the destination's version for one of the source, and registers it if necessary.
func (c *Copier) copyVersion(ctx context.Context, key versionKey) (*Version, error) {
	if copied, ok := c.versions[key]; copied != nil {
		return copied, nil
	} else if ok {
		return nil, admin.Errorf(admin.ErrRejected, "%s refers to itself", key.source)
	}
	c.versions[key] = nil
	defer func() {
		if c.versions[key] == nil {
			delete(c.versions, key)
		}
	}()
	v, err := c.From.Registry.Version(ctx, key.source.Subject, key.source.Version)
	if err != nil {
		return nil, err
	}
	v.Subject = key.source.Subject
	if !c.IsSameRegistry || key.copySubject != key.source.Subject {
		v, err = c.register(ctx, v, key.copySubject, func() error { return c.copyPredecessor(ctx, key) })
	}
	if err == nil {
		c.versions[key] = v
	}
	return v, err
}

// copyPredecessor keeps the order of a subject's versions, whichever of them the first record has. A subject that
// is new also gets the source's compatibility level, which has admitted these versions.
func (c *Copier) copyPredecessor(ctx context.Context, key versionKey) error {
	from, to := c.From.Registry, c.To.Registry
	states, err := from.Versions(ctx, key.source.Subject)
	if err != nil {
		return err
	}
	for _, state := range slices.Backward(states) {
		if state.Version < key.source.Version && !state.Deleted {
			key.source.Version = state.Version
			_, err := c.copyVersion(ctx, key)
			if errors.Is(err, ErrIncompatible) || errors.Is(err, ErrOtherRules) { // No record may need it.
				return nil
			}
			return err
		}
	}
	if _, err := to.Versions(ctx, key.copySubject); !errors.Is(err, admin.ErrNotFound) {
		return err
	}
	// Reading and setting levels takes more permissions. Without them, the destination's level decides.
	level, _, errFrom := from.Effective(ctx, Compatibility(), key.source.Subject)
	current, isInherited, errTo := to.Effective(ctx, Compatibility(), key.copySubject)
	if cmp.Or(errFrom, errTo) == nil && isInherited && level != current {
		_ = to.Set(ctx, Compatibility(), key.copySubject, level, false)
	}
	return nil
}

// register returns the destination's version of subject that equals v. If there is none, it calls prepare, which may
// be nil, and adds one. References are copied first.
func (c *Copier) register(ctx context.Context, v *Version, subject string, prepare func() error) (*Version, error) {
	def := v.Definition
	def.References = slices.Clone(def.References)
	for i, reference := range def.References {
		source := SubjectVersion{Qualify(v.Subject, reference.Subject), reference.Version}
		copied, err := c.copyVersion(ctx, versionKey{source, baseSubject(source.Subject)})
		if err != nil {
			return nil, err
		}
		def.References[i] = Reference{reference.Name, baseSubject(source.Subject), copied.Version}
	}
	copied, err := c.To.Registry.Lookup(ctx, subject, &def, false)
	switch {
	case err != nil:
	case copied == nil:
		copied, err = c.addVersion(ctx, v.Subject, subject, &def, prepare)
	case !schemaformat.HaveSameWriteRules(copied.RuleSet, def.RuleSet):
		copied, err = c.findWithRules(ctx, subject, copied, def.RuleSet)
	}
	return copied, wrapf(err, "failed to register subject %s at the destination", subject)
}

// addVersion registers def, which is a version of the subject source. It first calls prepare, which may be nil.
func (c *Copier) addVersion(
	ctx context.Context, source, subject string, def *Definition, prepare func() error,
) (*Version, error) {
	if err := c.checkLatestRules(ctx, source, subject, def); err != nil {
		return nil, err
	}
	if prepare != nil {
		if err := prepare(); err != nil {
			return nil, err
		}
	}
	to := c.To.Registry
	added, err := to.Register(ctx, subject, def, false)
	if err != nil {
		return nil, err
	}
	c.OnRegister(added)
	// Only this response has the GUID and the rules. A registry can drop those, or add some from its config.
	stored, err := to.Version(ctx, subject, added.Version)
	if err == nil && !schemaformat.HaveSameWriteRules(stored.RuleSet, def.RuleSet) {
		err = admin.Errorf(ErrOtherRules, "the registry has stored it with other rules for writes than the source's; "+
			"delete version %d before a producer uses it", added.Version)
	}
	return stored, err
}

// checkLatestRules returns an error if def would inherit or replace the rules of the destination's latest version.
// It may replace those that have come from the subject source.
func (c *Copier) checkLatestRules(ctx context.Context, source, subject string, def *Definition) error {
	latest, err := c.To.Registry.Version(ctx, subject, Latest)
	if err != nil {
		return ignoreNotFound(err)
	}
	hasLatestRules := func(ruleSet []byte) bool { return schemaformat.HaveSameWriteRules(latest.RuleSet, ruleSet) }
	if hasLatestRules(nil) || hasLatestRules(def.RuleSet) {
		return nil
	}
	if def.RuleSet != nil {
		history, err := c.From.Registry.History(ctx, source, false)
		if err != nil || slices.ContainsFunc(history, func(v *Version) bool { return hasLatestRules(v.RuleSet) }) {
			return err
		}
	}
	return otherRulesError(latest)
}

// findWithRules returns the destination's version that has the schema of found, and the rules of a set. A lookup
// without rules can find a version that has some.
func (c *Copier) findWithRules(ctx context.Context, subject string, found *Version, ruleSet []byte) (*Version, error) {
	history, err := c.To.Registry.History(ctx, subject, false)
	if err != nil {
		return nil, err
	}
	for _, v := range history {
		hasSameSchema := v.Text == found.Text && slices.Equal(v.References, found.References)
		if hasSameSchema && schemaformat.HaveSameWriteRules(v.RuleSet, ruleSet) {
			return c.To.Registry.Version(ctx, subject, v.Version) // It has the GUID.
		}
	}
	return nil, otherRulesError(found)
}

func otherRulesError(v *Version) error {
	return admin.Errorf(ErrOtherRules, "its version %d has other rules for writes than the source's schema, such as "+
		"the encryption of a field, and %v", v.Version, schemaformat.ErrWriteRule)
}
