package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"minikafka/admin/schema"
)

// schemaChange holds the arguments of a Change of the kind Schemas.
type schemaChange struct {
	subject string
	level   string       // For stepSchemaLevels. Empty removes the subject's own level.
	version *versionSpec // For stepRegisterSchemas.
}

func (p *planner) planSchemas() {
	state := p.state.schemas
	if state == nil {
		return
	}
	p.list = append(p.list, state.list...)
	add := func(s step, action Action, change schemaChange, pos position, details ...string) {
		c := p.addChange(s, action, subjectResource(change.subject))
		c.schema, c.pos, c.Details = change, pos, details
	}
	for _, subject := range slices.Sorted(maps.Keys(p.spec.subjects)) {
		spec := p.spec.subjects[subject]
		current, want := state.levels[subject], spec.level.value
		isPruned := subject != schema.Global && p.prunes(subjectResource(subject))
		isUnmanaged := want == "" && !isPruned
		if current == want || isUnmanaged {
			continue
		}
		detail := "compatibility: " + strings.TrimPrefix(current+" -> ", " -> ") + cmp.Or(want, "unset")
		add(stepSchemaLevels, Update, schemaChange{subject: subject, level: want}, cmp.Or(spec.level.pos, spec.pos),
			detail)
	}
	for _, v := range state.missing {
		action := Update
		if _, exists := slices.BinarySearch(state.live, v.subject); !exists && v.previous == nil {
			action = Create
		}
		add(stepRegisterSchemas, action, schemaChange{subject: v.subject, version: v}, v.pos, "register "+v.origin)
	}
	for _, subject := range state.unlisted {
		// The deletion is soft, so the subject's records stay decodable.
		add(stepDeleteSubjects, Delete, schemaChange{subject: subject}, p.spec.scope.pos)
	}
}

// changeSchema sends one change to the registry. readSchemas has validated it as far as possible.
func (e *executor) changeSchema(ctx context.Context, c *Change) (err error) {
	switch subject := c.schema.subject; {
	case e.validateOnly:
	case c.step == stepSchemaLevels:
		err = e.registry.Set(ctx, schema.Compatibility(), subject, c.schema.level, false)
	case c.step == stepDeleteSubjects:
		err = e.registry.Delete(ctx, subject, schema.AllVersions, false)
	default:
		def, ok := e.schemas.definition(c.schema.version)
		if !ok {
			return errors.New("one of its references is not registered")
		}
		var registered *schema.Version
		registered, err = e.registry.Register(ctx, subject, def, false)
		if err == nil {
			e.schemas.numbers[c.schema.version] = registered.Version
		}
	}
	if isRejection(err) {
		e.failed[c] = err
		return nil
	}
	return err
}

// export returns the schemas section with all versions inline. s may be nil.
func (s *schemaState) export() *yaml.Node {
	section := &yaml.Node{Kind: yaml.MappingNode}
	if s == nil {
		return section
	}
	for _, subject := range slices.Sorted(maps.Keys(s.levels)) {
		n := &yaml.Node{Kind: yaml.MappingNode}
		if level := s.levels[subject]; level != "" {
			addEntry(n, "compatibility", stringNode(level))
		}
		versions := &yaml.Node{Kind: yaml.SequenceNode}
		for _, v := range s.histories[subject] {
			versions.Content = append(versions.Content, exportVersion(v))
		}
		if len(versions.Content) > 0 {
			addEntry(n, "versions", versions)
		}
		if len(n.Content) > 0 {
			addEntry(section, subjectResource(subject).name, n)
		}
	}
	return section
}

func exportVersion(v *schema.Version) *yaml.Node {
	n := &yaml.Node{Kind: yaml.MappingNode}
	addEntry(n, "version", plainNode(strconv.Itoa(v.Version)))
	addEntry(n, "type", stringNode(strings.ToLower(string(v.Type))))
	addEntry(n, "schema", stringNode(v.Text))
	references := &yaml.Node{Kind: yaml.SequenceNode}
	for _, r := range v.References {
		entry := &yaml.Node{Kind: yaml.MappingNode, Style: yaml.FlowStyle}
		addEntry(entry, "name", stringNode(r.Name))
		addEntry(entry, "subject", stringNode(r.Subject))
		addEntry(entry, "version", plainNode(fmt.Sprint(r.Version)))
		references.Content = append(references.Content, entry)
	}
	if len(references.Content) > 0 {
		addEntry(n, "references", references)
	}
	if strings.HasPrefix(string(v.Metadata), "{") {
		addEntry(n, "metadata", stringNode(string(v.Metadata)))
	}
	if strings.HasPrefix(string(v.RuleSet), "{") {
		addEntry(n, "ruleSet", stringNode(string(v.RuleSet)))
	}
	return n
}
