package jsonschema

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"minikafka/internal/lib/schemaformat/internal/base"
	"minikafka/internal/lib/schemaformat/internal/jsontree"
)

// Drafts are numbered so that later ones compare greater.
const (
	draft4    = 4
	draft6    = 6
	draft7    = 7
	draft2019 = 2019
	draft2020 = 2020
)

// recursiveAnchor is the dynamic anchor that "$recursiveAnchor": true declares. It is no valid name.
const recursiveAnchor = "#"

// document is one file. URIs only identify schemas; nothing is ever retrieved.
type document struct {
	file base.File
	root *resource
	// resources holds the document's own resources and the roots of its references, by URI.
	resources map[string]*resource
}

// resource is a schema with its own base URI: the root of a document, or a subschema with $id.
type resource struct {
	document *document
	uri      *url.URL
	draft    int
	json     *jsontree.Value
	anchors  map[string]*jsontree.Value
	dynamic  map[string]*node
}

// draftOf returns the draft that a $schema URI names, or 0.
func draftOf(uri string) int {
	_, rest, _ := strings.Cut(uri, "://json-schema.org/")
	for prefix, draft := range map[string]int{
		"draft-04/": draft4, "draft-06/": draft6, "draft-07/": draft7,
		"draft/2019-09/": draft2019, "draft/2020-12/": draft2020,
	} {
		if strings.HasPrefix(rest, prefix) {
			return draft
		}
	}
	return 0
}

// resolveURI resolves a reference against a base URI, and splits off the fragment.
func (c *compiler) resolveURI(baseURI *url.URL, reference string) (*url.URL, string, error) {
	if len(reference) > base.MaxNameBytes {
		return nil, "", base.NameTooLong(reference)
	}
	address, fragment, _ := strings.Cut(reference, "#")
	if unescaped, err := url.PathUnescape(fragment); err == nil {
		fragment = unescaped
	}
	if address == "" {
		return baseURI, fragment, nil
	}
	parsed, err := url.Parse(address)
	if err != nil {
		parsed = &url.URL{Path: address} // the name of a reference can be any string
	}
	resolved := baseURI.ResolveReference(parsed)
	length := len(resolved.String())
	c.uriBytes += length
	if length > base.MaxNameBytes || c.uriBytes > 8<<20 {
		return nil, "", base.TooLargef("its URIs are too long, at %s", base.Quote(reference))
	}
	return resolved, fragment, nil
}

// addDocument indexes a file whose references have been added.
func (c *compiler) addDocument(file base.File, root *jsontree.Value) error {
	d := &document{file: file, resources: map[string]*resource{}}
	defaultURI := &url.URL{Scheme: "schema", Path: "/"}
	uri, _, err := c.resolveURI(defaultURI, file.Name)
	if err != nil {
		return err
	}
	metaschema, _ := root.GetString("$schema")
	d.root = d.addResource(uri, root, cmp.Or(draftOf(metaschema), draft7))
	c.documents, c.identified[uri.String()] = append(c.documents, d), d.root
	if err := c.index(root, d.root); err != nil {
		return err
	}
	// A reference's name may be relative to the document's $id.
	for _, ref := range file.Imports {
		for _, baseURI := range []*url.URL{d.root.uri, defaultURI} {
			uri, _, err := c.resolveURI(baseURI, ref.Name)
			if err != nil {
				return err
			}
			if d.resources[uri.String()] == nil {
				d.resources[uri.String()] = c.documents[ref.File].root
			}
		}
	}
	return nil
}

func (d *document) addResource(uri *url.URL, v *jsontree.Value, draft int) *resource {
	r := &resource{document: d, uri: uri, draft: draft, json: v}
	d.resources[uri.String()] = r
	return r
}

// index records the identifiers and anchors in the schema v.
func (c *compiler) index(v *jsontree.Value, r *resource) (err error) {
	if v.Kind == jsontree.Object {
		r, err = c.indexIdentifiers(v, r)
		if err != nil {
			return err
		}
	}
	for _, member := range v.Items {
		subschemas := []*jsontree.Value{member}
		switch member.Key {
		case "enum", "const", "default", "examples":
			continue
		case "properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas":
			subschemas = member.Items
		}
		for _, subschema := range subschemas {
			if err := c.index(subschema, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *compiler) indexIdentifiers(v *jsontree.Value, r *resource) (*resource, error) {
	id, ok := v.GetString("$id")
	if !ok && r.draft == draft4 {
		id, ok = v.GetString("id")
	}
	// Until draft 7, $ref hides its siblings. A document keeps its identity regardless.
	isHidden := r.draft <= draft7 && v.Get("$ref") != nil && v != r.json
	if ok && !isHidden {
		uri, fragment, err := c.resolveURI(r.uri, id)
		if err != nil {
			return nil, err
		}
		if v == r.json {
			r.uri, r.document.resources[uri.String()] = uri, r
		} else if uri != r.uri && r.document.resources[uri.String()] == nil {
			metaschema, _ := v.GetString("$schema")
			r = r.document.addResource(uri, v, cmp.Or(draftOf(metaschema), r.draft))
			c.resourceOf[v] = r
		}
		c.identified[r.uri.String()] = r
		r.addAnchor(fragment, v)
	}
	anchor, _ := v.GetString("$anchor")
	r.addAnchor(anchor, v)
	anchor, _ = v.GetString("$dynamicAnchor")
	r.addAnchor(anchor, v)
	if flag := v.Get("$recursiveAnchor"); flag.Is(jsontree.Bool) && flag.Text == "true" && v == r.json {
		anchor = recursiveAnchor
	}
	if anchor != "" && r.draft > draft7 {
		if r.dynamic == nil {
			r.dynamic = map[string]*node{}
		}
		r.dynamic[anchor] = c.schedule(v, r)
	}
	return r, nil
}

func (r *resource) addAnchor(name string, v *jsontree.Value) {
	if name == "" {
		return
	}
	if r.anchors == nil {
		r.anchors = map[string]*jsontree.Value{}
	}
	r.anchors[name] = v
}

// resolveRef returns the target of a reference, and the reference's fragment.
func (c *compiler) resolveRef(reference string, from *resource) (*node, string, error) {
	uri, fragment, err := c.resolveURI(from.uri, reference)
	if err != nil {
		return nil, "", err
	}
	r := from
	if uri != from.uri {
		r = cmp.Or(from.document.resources[uri.String()], c.identified[uri.String()], c.importByName(from, reference))
	}
	if r == nil && draftOf(uri.String()) != 0 {
		return c.anything, "", nil // a metaschema, which describes a field that holds a schema
	}
	if r == nil {
		name, _, _ := strings.Cut(reference, "#")
		return nil, "", &base.MissingReferenceError{Name: name, Message: "$ref " + base.Quote(reference) +
			" not found; schemas are never downloaded, so register that schema and add a reference with this name"}
	}
	target := r.anchors[fragment]
	isPointer := fragment == "" || fragment[0] == '/'
	if target == nil && isPointer {
		target, r = c.followPointer(fragment, r)
	}
	if target == nil {
		return nil, "", fmt.Errorf("$ref %s points to nothing; check its spelling", base.Quote(reference))
	}
	return c.schedule(target, r), fragment, nil
}

// importByName returns the root of the reference whose name is spelled as in the $ref, or nil.
func (c *compiler) importByName(from *resource, reference string) *resource {
	uri, _, err := c.resolveURI(&url.URL{Scheme: "schema", Path: "/"}, reference)
	if err != nil {
		return nil
	}
	return from.document.resources[uri.String()]
}

// followPointer evaluates a JSON pointer (RFC 6901). It returns nil if there is no such value.
func (c *compiler) followPointer(pointer string, r *resource) (*jsontree.Value, *resource) {
	v := r.json
	for _, token := range slices.Delete(strings.Split(pointer, "/"), 0, 1) {
		if i, err := strconv.Atoi(token); err == nil && v.Is(jsontree.Array) && i >= 0 && i < len(v.Items) {
			v = v.Items[i]
		} else {
			v = v.Get(strings.ReplaceAll(strings.ReplaceAll(token, "~1", "/"), "~0", "~"))
		}
		r = cmp.Or(c.resourceOf[v], r)
	}
	return v, r
}
