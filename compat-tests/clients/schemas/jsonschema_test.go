package schemas

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/lib/schemaformat"
	"minikafka/internal/testutil/prereq"
	"minikafka/records/recordgen"
)

// unsupportedGroups are the groups of the test suite that need a metaschema's contents. Package
// format treats a metaschema as a schema that allows anything, and has no custom vocabularies.
var unsupportedGroups = map[string]bool{
	"validate definition against metaschema":                                true,
	"remote ref, containing refs itself":                                    true,
	"schema that uses custom metaschema with with no validation vocabulary": true,
}

type suiteGroup struct {
	Description string
	Schema      json.RawMessage
	Tests       []struct {
		Description string
		Data        json.RawMessage
		Valid       bool
	}
}

// withDraft adds $schema to a schema object that lacks it.
func withDraft(schema json.RawMessage, metaschema string) string {
	var members map[string]json.RawMessage
	if json.Unmarshal(schema, &members) != nil || members["$schema"] != nil {
		return string(schema)
	}
	members["$schema"] = json.RawMessage(`"` + metaschema + `"`)
	text, _ := json.Marshal(members)
	return string(text)
}

// remoteSchemas returns the suite's remote schemas as references that are named by their URLs.
func remoteSchemas(t *testing.T, draft, metaschema string) (references []schemaformat.Reference) {
	remotes := os.DirFS(installed("json/remotes"))
	require.NoError(t, fs.WalkDir(remotes, ".", func(name string, entry fs.DirEntry, err error) error {
		otherDraft := strings.HasPrefix(name, "draft") && !strings.HasPrefix(name, draft+"/")
		if err != nil || entry.IsDir() || otherDraft {
			return err
		}
		text, err := fs.ReadFile(remotes, name)
		source := &schemaformat.Source{Type: schemaformat.JSON, Text: withDraft(text, metaschema)}
		references = append(references, schemaformat.Reference{Name: "http://localhost:1234/" + name, Source: source})
		return err
	}))
	return references
}

func TestJSONSchemaTestSuite(t *testing.T) {
	prereq.Need(t, prereq.Schemas)
	for draft, metaschema := range map[string]string{
		"draft4":       "http://json-schema.org/draft-04/schema#",
		"draft6":       "http://json-schema.org/draft-06/schema#",
		"draft7":       "http://json-schema.org/draft-07/schema#",
		"draft2019-09": "https://json-schema.org/draft/2019-09/schema",
		"draft2020-12": "https://json-schema.org/draft/2020-12/schema",
	} {
		files, err := filepath.Glob(installed("json/tests/" + draft + "/*.json"))
		require.NoError(t, err)
		require.NotEmpty(t, files, "run ./setup first")
		remotes, cases := remoteSchemas(t, draft, metaschema), 0
		for _, file := range files {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			var groups []suiteGroup
			require.NoError(t, json.Unmarshal(text, &groups))
			for _, group := range groups {
				if !unsupportedGroups[group.Description] {
					src := &schemaformat.Source{Type: schemaformat.JSON, Text: withDraft(group.Schema, metaschema),
						References: remotes}
					checkGroup(t, draft+"/"+filepath.Base(file)+": "+group.Description, src, group)
					cases += len(group.Tests)
				}
			}
		}
		t.Logf("%s: %d cases", draft, cases)
	}
}

func checkGroup(t *testing.T, name string, src *schemaformat.Source, group suiteGroup) {
	s, err := schemaformat.Parse(src)
	if !assert.NoError(t, err, name) {
		return
	}
	hasValidCase := false
	for _, test := range group.Tests {
		hasValidCase = hasValidCase || test.Valid
		_, err := s.Encode(test.Data, "")
		assert.Equal(t, test.Valid, err == nil, "%s: %s: %v", name, test.Description, err)
	}
	if example, err := recordgen.Skeleton(s, "", 1<<20); err != nil {
		// The generator follows only the static target of a $dynamicRef, and invents no property to satisfy "not".
		isExpected := !hasValidCase || strings.Contains(name, "/dynamicRef.json") ||
			strings.Contains(name, "collect annotations inside a 'not'")
		assert.True(t, isExpected, "%s: %v", name, err)
	} else if _, err = s.Encode(example, ""); err != nil {
		assert.ErrorContains(t, err, "does not match the pattern", "%s: %s", name, example)
	}
	again, err := schemaformat.Parse(src)
	require.NoError(t, err)
	assert.Empty(t, schemaformat.CanRead(again, s), "%s: the schema reads itself", name)
}
