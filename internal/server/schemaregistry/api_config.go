package schemaregistry

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/server/coordinator"
)

// This file handles /config and /mode. The field subject of their calls is a scope, and never an alias's target.

// authorizeRead lets a principal that may change a config read it too.
func (c *call) authorizeRead() error {
	if c.isAllowed(kmsg.ACLOperationDescribeConfigs, c.subject) {
		return nil
	}
	return c.authorize(kmsg.ACLOperationDescribe, c.subject)
}

func (c *call) getConfig(ctx context.Context) (any, error) {
	if err := c.authorizeRead(); err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage
	scope := c.subject
	inherit := c.flag("defaultToGlobal")
	err := c.read(ctx, func(m *Machine) error {
		if m.configs[scope] == nil && scope != globalScope && !inherit {
			return newError(codeNoSubjectConfig,
				"Subject '%s' does not have subject-level compatibility configured", scope)
		}
		fields = m.describeConfig(scope, inherit)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return fields, nil
}

// configRequest is the body of PUT /config and of its response.
type configRequest struct {
	Compatibility      *string `json:"compatibility,omitempty"`
	Alias              *string `json:"alias,omitempty"`
	CompatibilityGroup *string `json:"compatibilityGroup,omitempty"`
	Normalize          *bool   `json:"normalize,omitempty"`
	ValidateNewSchemas *bool   `json:"validateNewSchemas,omitempty"`
}

// decodeConfigRequest returns the request and the fields of the config record that it changes.
func (c *call) decodeConfigRequest() (*configRequest, map[string]json.RawMessage, error) {
	r := new(configRequest)
	var all, changes map[string]json.RawMessage
	for _, into := range []any{r, &all} {
		if err := c.decodeBody(into); err != nil {
			return nil, nil, err
		}
	}
	for _, name := range []string{
		"defaultMetadata", "overrideMetadata", "defaultRuleSet", "overrideRuleSet", "validateFields", "validateRules",
		"compatibilityPolicy",
	} {
		if canonicalJSON(all[name]) != "" {
			return nil, nil, newError(codeUnsupported, "The config %s is not supported.", name)
		}
	}
	if err := r.validate(c.subject); err != nil {
		return nil, nil, err
	}
	_ = json.Unmarshal(marshal(r), &changes) // It is an object.
	for _, name := range []string{"compatibility", "alias", "compatibilityGroup", "normalize", "validateNewSchemas"} {
		if string(all[name]) == "null" { // As in Confluent's registry, that removes the field.
			changes[name] = all[name]
		}
	}
	if len(changes) == 0 { // The request most likely misspells the level's field.
		return nil, nil, invalidLevel()
	}
	if level, ok := changes["compatibility"]; ok {
		changes["compatibilityLevel"] = level
		delete(changes, "compatibility")
	}
	return r, changes, nil
}

func invalidLevel() error {
	return newError(codeInvalidLevel, "Invalid compatibility level. Set the field compatibility to NONE, BACKWARD, "+
		"FORWARD, FULL, BACKWARD_TRANSITIVE, FORWARD_TRANSITIVE or FULL_TRANSITIVE.")
}

// validate also converts the level to upper case.
func (r *configRequest) validate(scope string) error {
	if r.Compatibility != nil {
		*r.Compatibility = strings.ToUpper(*r.Compatibility)
		if _, _, _, ok := schemaformat.ParseLevel(*r.Compatibility); !ok {
			return invalidLevel()
		}
	}
	switch {
	case r.CompatibilityGroup != nil && len(*r.CompatibilityGroup) > maxSubjectBytes:
		return newError(codeTooLarge, "The compatibility group exceeds %d bytes.", maxSubjectBytes)
	case r.Alias == nil || *r.Alias == "":
		return nil
	case !isSubject(scope) || !isSubject(*r.Alias):
		return newError(codeInvalidSubject, "An alias and its target must be subjects.")
	}
	return validateScope(qualify(contextOf(scope), *r.Alias))
}

func (c *call) updateConfig(ctx context.Context) (any, error) {
	scope := c.subject
	if err := c.authorize(kmsg.ACLOperationAlterConfigs, scope); err != nil {
		return nil, err
	}
	if err := validateScope(scope); err != nil {
		return nil, err
	}
	r, changes, err := c.decodeConfigRequest()
	if err != nil {
		return nil, err
	}
	growth := 4*scopeOverhead + 3*len(scope) + 2*len(marshal(changes))
	err = c.update(ctx, growth, func(m *Machine) ([]coordinator.Record, error) {
		return m.updateConfig(scope, changes)
	})
	if err != nil {
		return nil, err
	}
	c.audit("Changed schema config", "subject", scope, "changes", string(marshal(changes)))
	return r, nil
}

// deleteConfig returns the previous config.
func (c *call) deleteConfig(ctx context.Context) (any, error) {
	scope := c.subject
	if err := c.authorize(kmsg.ACLOperationAlterConfigs, scope); err != nil {
		return nil, err
	}
	var previous map[string]json.RawMessage
	err := c.update(ctx, 0, func(m *Machine) ([]coordinator.Record, error) {
		if m.configs[scope] == nil && scope != globalScope {
			return nil, subjectNotFound(scope)
		}
		previous = m.describeConfig(scope, false)
		return m.tombstones(recordKey{Type: keyConfig, Subject: scope}), m.settingsOf(scope).checkMutable(scope)
	})
	if err != nil {
		return nil, err
	}
	c.audit("Deleted schema config", "subject", scope)
	return previous, nil
}

func (c *call) getMode(ctx context.Context) (any, error) {
	if err := c.authorizeRead(); err != nil {
		return nil, err
	}
	var resp modeValue
	scope := c.subject
	inherit := c.flag("defaultToGlobal") || c.subject == globalScope
	err := c.read(ctx, func(m *Machine) error {
		resp.Mode = m.modes[scope]
		if inherit {
			resp.Mode = m.settingsOf(scope).mode
		}
		if resp.Mode == "" {
			return newError(codeNoSubjectMode, "Subject '%s' does not have subject-level mode configured", scope)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if inherit && c.leadership != nil && hasCode(c.leadership.checkWritable(ctx), codeNotPermitted) {
		resp.Mode = modeReadOnly
	}
	return resp, nil
}

func (c *call) setMode(ctx context.Context) (any, error) {
	var r modeValue
	decodeErr := c.decodeBody(&r)
	scope := c.subject
	mode := strings.ToUpper(r.Mode)
	force := c.flag("force")
	aclScope := scope
	if mode == modeImport { // It lets the subject's writers choose IDs, which all subjects of the context share.
		aclScope = globalScope
	}
	if err := c.authorize(kmsg.ACLOperationAlterConfigs, aclScope); err != nil {
		return nil, err
	}
	if decodeErr != nil {
		return nil, decodeErr
	}
	if err := validateScope(scope); err != nil {
		return nil, err
	}
	if !slices.Contains([]string{modeReadWrite, modeReadOnly, modeReadOnlyOverride, modeImport}, mode) {
		return nil, newError(codeInvalidMode,
			"Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE and IMPORT.")
	}
	err := c.update(ctx, scopeOverhead+len(scope), func(m *Machine) ([]coordinator.Record, error) {
		return m.setMode(scope, mode, force)
	})
	if err != nil {
		return nil, err
	}
	c.audit("Changed schema mode", "subject", scope, "mode", mode)
	return modeValue{Mode: mode}, nil
}

// deleteMode returns the previous mode.
func (c *call) deleteMode(ctx context.Context) (any, error) {
	scope := c.subject
	if err := c.authorize(kmsg.ACLOperationAlterConfigs, scope); err != nil {
		return nil, err
	}
	previous := modeValue{Mode: modeReadWrite}
	err := c.update(ctx, 0, func(m *Machine) ([]coordinator.Record, error) {
		if mode := m.modes[scope]; mode != "" {
			previous.Mode = mode
		} else if scope != globalScope {
			return nil, subjectNotFound(scope)
		}
		return m.tombstones(recordKey{Type: keyMode, Subject: scope}), nil
	})
	if err != nil {
		return nil, err
	}
	c.audit("Deleted schema mode", "subject", scope)
	return previous, nil
}

// acceptLoss ends the report of lost schemas. Their IDs are still neither issued again nor reported as absent.
func (c *call) acceptLoss(ctx context.Context) (any, error) {
	if err := c.authorize(kmsg.ACLOperationAlterConfigs, globalScope); err != nil {
		return nil, err
	}
	err := c.update(ctx, 0, func(m *Machine) ([]coordinator.Record, error) { return m.acceptLossRecords(), nil })
	if err != nil {
		return nil, err
	}
	c.audit("Accepted the loss of schemas")
	return struct{}{}, nil
}
