package console

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"minikafka/admin"
	"minikafka/admin/schema"
	"minikafka/internal/lib/humanize"
)

type schemasResponse struct {
	listResponse[schema.Summary]
	// DisabledReason is set if there is no schema registry.
	DisabledReason string `json:"disabledReason,omitempty"`
}

// handleListSchemas lists the subjects. With deleted=true it includes soft-deleted ones, id selects those that
// have a schema ID, and details=false returns only their names.
func handleListSchemas(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	subjects, versions, err := listSubjects(ctx, c, r)
	if errors.Is(err, schema.ErrNoRegistry) {
		reason := "There is no schema registry. Enable the built-in one with minikafka.schema.registry.listeners, " +
			"or select an external one with minikafka.http.console.schema.registry.url."
		if c.remote != nil {
			reason = "No schema registry is selected. Start minikafka console with --schema-registry URL."
		}
		return schemasResponse{listResponse[schema.Summary]{Items: []schema.Summary{}}, reason}, nil
	} else if err != nil {
		return nil, err
	}
	name := func(subject string) string { return subject }
	page, err := filterAndPaginate(r, subjects, name, ascendingBy("subject", name))
	if err != nil {
		return nil, err
	}
	result := schemasResponse{listResponse: listResponse[schema.Summary]{Total: page.Total, Items: []schema.Summary{}}}
	if r.URL.Query().Get("details") != "false" {
		result.Items, err = c.summarize(ctx, page.Items, versions)
		return result, err
	}
	for _, subject := range page.Items {
		result.Items = append(result.Items, schema.Summary{Subject: subject, Version: -1, ID: -1})
	}
	return result, nil
}

// listSubjects returns the selected subjects. With the parameter id, versions holds their version that has the ID.
func listSubjects(
	ctx context.Context, c *clusterClient, r *http.Request,
) (subjects []string, versions map[string]int, _ error) {
	q := r.URL.Query()
	id, err := parseIntParam(q, "id", 0, 1, math.MaxInt32)
	if err != nil {
		return nil, nil, err
	}
	if id == 0 {
		subjects, err = c.registry.Subjects(ctx, q.Get("deleted") == "true")
		return subjects, nil, err
	}
	uses, err := c.registry.UsesOfID(ctx, int(id), schema.ContextPrefix(q.Get("schemaContext")))
	versions = map[string]int{}
	for _, use := range uses {
		versions[use.Subject] = max(versions[use.Subject], use.Version)
	}
	return slices.Sorted(maps.Keys(versions)), versions, err
}

// summarize describes the given version of each subject, or its latest if versions is nil.
func (c *clusterClient) summarize(
	ctx context.Context, subjects []string, versions map[string]int,
) ([]schema.Summary, error) {
	if versions == nil {
		return c.registry.Summarize(ctx, subjects)
	}
	items := []schema.Summary{}
	for _, subject := range subjects {
		v, err := c.registry.Version(ctx, subject, versions[subject])
		if err != nil {
			return nil, err
		}
		items = append(items,
			schema.Summary{Subject: subject, Type: v.Type, Version: v.Version, ID: v.ID, Deleted: v.Deleted})
	}
	return items, nil
}

type subjectResponse struct {
	Subject       string                `json:"subject"`
	Versions      []schema.VersionState `json:"versions"`
	Compatibility string                `json:"compatibility"`
	Inherited     bool                  `json:"inherited"` // True if the subject has no level of its own.
	// The remaining fields describe the selected version.
	Version    int                `json:"version"`
	Deleted    bool               `json:"deleted"`
	ID         int                `json:"id"`
	Type       schema.Type        `json:"type"`
	Text       string             `json:"text"` // Indented for display.
	References []schema.Reference `json:"references"`
	// Diff holds the changes since the version in the parameter compare, if that is set.
	Diff []schema.DiffLine `json:"diff,omitempty"`
}

// handleDescribeSubject returns a subject with the version that the parameter version selects.
func handleDescribeSubject(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	subject, q := r.PathValue("subject"), r.URL.Query()
	version, err := schema.ParseVersion(q.Get("version"))
	if err != nil {
		return nil, err
	}
	d, err := c.registry.Describe(ctx, subject, version)
	if err != nil {
		return nil, err
	}
	v := d.Schema
	result := subjectResponse{
		Subject: subject, Versions: d.Versions, Compatibility: d.Compatibility, Inherited: d.Inherited,
		Version: v.Version, Deleted: v.Deleted, ID: v.ID, Type: v.Type, Text: v.Pretty(),
		References: []schema.Reference{},
	}
	for _, reference := range v.References {
		reference.Subject = schema.Qualify(subject, reference.Subject)
		result.References = append(result.References, reference)
	}
	if q.Get("compare") == "" {
		return result, nil
	}
	version, err = schema.ParseVersion(q.Get("compare"))
	if err != nil {
		return nil, err
	}
	other, err := c.registry.Version(ctx, subject, version)
	if err != nil {
		return nil, err
	}
	result.Diff = schema.Diff(&other.Definition, &v.Definition)
	return result, nil
}

type exampleResponse struct {
	Example string `json:"example"` // JSON as text, because a browser would round large numbers.
}

// handleSchemaExample generates a record of a subject's latest version. The query parameter message selects a Protobuf
// message. Without it, the message is the one in the values of topic or, with isKey, in its keys.
func handleSchemaExample(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	choice := schemaChoice{Subject: r.PathValue("subject"), Message: r.URL.Query().Get("message")}
	encoder, err := c.newEncoder(ctx, codecRequest{choice, r.URL.Query().Get("topic"), isSet(r, "isKey")})
	if err != nil {
		return nil, err
	}
	text, err := encoder.Example()
	return exampleResponse{string(text)}, err
}

type registerSchemaRequest struct {
	Type       string   `json:"type"` // If empty, it is inferred from the text.
	Schema     string   `json:"schema"`
	References []string `json:"references"` // Each is NAME=SUBJECT or NAME=SUBJECT@VERSION.
	DryRun     bool     `json:"dryRun"`
}

type registeredSchemaResponse struct {
	Version int `json:"version"`
	ID      int `json:"id"`
}

// handleRegisterSchema registers a schema or, in a dry run, returns a schema.Verdict.
func handleRegisterSchema(ctx context.Context, c *clusterClient, r *http.Request) (_ any, err error) {
	var req registerSchemaRequest
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	subject, def := r.PathValue("subject"), &schema.Definition{Text: req.Schema}
	def.Type, err = schema.ParseType(req.Type, "", req.Schema)
	if err != nil {
		return nil, err
	}
	def.References, err = c.registry.ParseReferences(ctx, subject, req.References)
	if err != nil {
		return nil, err
	}
	c.registry.AddMissingReferences(ctx, subject, def)
	if req.DryRun {
		c.isWriting = false
		return c.registry.Preview(ctx, subject, def, false)
	}
	v, err := c.registry.Register(ctx, subject, def, false)
	if err != nil {
		return nil, serviceWriteError(err)
	}
	return registeredSchemaResponse{v.Version, v.ID}, nil
}

// serviceWriteError marks the error of a write to which the registry or Kafka Connect has sent no verdict.
func serviceWriteError(err error) error {
	if errors.Is(err, admin.ErrUnavailable) {
		return unknownOutcomeError{err}
	}
	return err
}

// handleDeleteSchema soft-deletes a subject, or the version in the parameter version. The console offers no
// permanent deletion, which can make records undecodable.
func handleDeleteSchema(ctx context.Context, c *clusterClient, r *http.Request) (any, error) {
	version, err := parseIntParam(r.URL.Query(), "version", schema.AllVersions, 1, math.MaxInt32)
	if err != nil {
		return nil, err
	}

	subject := r.PathValue("subject")
	what, newest := "all versions", schema.Latest
	if version != schema.AllVersions {
		what, newest = fmt.Sprint("version ", version), int(version)
	}
	if err := c.checkSeenSchema(ctx, subject, newest, r.URL.Query()); err != nil {
		return nil, err
	}
	effects := admin.Effectf(admin.Deletion, "producers can no longer look up %s of %s", what, humanize.Name(subject))
	if err := c.confirm(r, effects); err != nil {
		return nil, err
	}
	return resourceNameResponse{subject}, serviceWriteError(c.registry.Delete(ctx, subject, int(version), false))
}

// checkSeenSchema returns an error unless a version has the values of the optional parameters schemaId and
// latestVersion.
func (c *clusterClient) checkSeenSchema(ctx context.Context, subject string, version int, seen url.Values) error {
	if !seen.Has("schemaId") && !seen.Has("latestVersion") {
		return nil
	}
	v, err := c.registry.Version(ctx, subject, version)
	if err != nil {
		return err
	}
	for name, value := range map[string]int{"schemaId": v.ID, "latestVersion": v.Version} {
		if seen.Has(name) && seen.Get(name) != strconv.Itoa(value) {
			return changedError("the versions of %s have changed", humanize.Name(subject))
		}
	}
	return nil
}

type compatibilityBody struct {
	// Compatibility is nil in a request that makes a subject inherit its level.
	Compatibility *string `json:"compatibility"`
}

func handleDefaultCompatibility(ctx context.Context, c *clusterClient, _ *http.Request) (any, error) {
	level, err := c.registry.Own(ctx, schema.Compatibility(), schema.Global)
	return compatibilityBody{&level}, err
}

// handleSetCompatibility sets the level of a subject or, on the route without one, the registry's default.
func handleSetCompatibility(ctx context.Context, c *clusterClient, r *http.Request) (_ any, err error) {
	var req compatibilityBody
	if err := decodeJSONBody(r, &req); err != nil {
		return nil, err
	}
	subject, level := r.PathValue("subject"), ""
	if req.Compatibility != nil {
		level, err = schema.Compatibility().Parse(*req.Compatibility)
		if err != nil {
			return nil, err
		}
	} else if subject == schema.Global {
		return nil, httpErrorf(http.StatusBadRequest, "missing field compatibility")
	}
	err = c.registry.Set(ctx, schema.Compatibility(), subject, level, false)
	return resourceNameResponse{subject}, serviceWriteError(err)
}
