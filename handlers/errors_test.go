package handlers

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/logstore"
	"minikafka/protocol"
)

// parseErrorNames parses a Go file and returns the error names that extract finds in it.
func parseErrorNames(t *testing.T, file string, extract func(*ast.File) []string) []string {
	t.Helper()
	f, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
	require.NoError(t, err)
	return extract(f)
}

func declaredErrs(f *ast.File) (names []string) {
	for _, d := range f.Decls {
		g, ok := d.(*ast.GenDecl)
		if !ok || g.Tok != token.VAR {
			continue
		}
		for _, s := range g.Specs {
			for _, n := range s.(*ast.ValueSpec).Names {
				if strings.HasPrefix(n.Name, "Err") {
					names = append(names, f.Name.Name+"."+n.Name)
				}
			}
		}
	}
	return names
}

func tableErrs(f *ast.File) (names []string) {
	ast.Inspect(f, func(n ast.Node) bool {
		v, ok := n.(*ast.ValueSpec)
		if !ok || v.Names[0].Name != "errorTable" {
			return true
		}
		for _, entry := range v.Values[0].(*ast.CompositeLit).Elts {
			switch e := entry.(*ast.CompositeLit).Elts[0].(type) {
			case *ast.SelectorExpr:
				names = append(names, e.X.(*ast.Ident).Name+"."+e.Sel.Name)
			case *ast.Ident:
				names = append(names, "handlers."+e.Name)
			}
		}
		return false
	})
	return names
}

// internalErrs lists the errors that never reach a handler, with the reason.
var internalErrs = map[string]string{
	"security.ErrLoginThrottled":      "occurs only for HTTP clients",
	"security.ErrInvalidResolvedJAAS": "occurs only while loading a SASL configuration",
	"security.ErrTrustStoreLocked":    "occurs only while loading a truststore",

	"logstore.ErrCompactionPostponed": "occurs only when the test kit compacts a log",

	"protocol.ErrMalformedRecord": "occurs only when a coordinator or the controller reads its log",

	"protocol.ErrNoCommonVersion": "occurs only on outgoing inter-node requests",
	"protocol.ErrStringTooLong":   "occurs only while encoding a response or an outgoing request",

	"protocol.ErrFrameSize":  "the connection is closed",
	"protocol.ErrUnknownAPI": "the connection is closed",
	"protocol.ErrBadHeader":  "the connection is closed",
	"protocol.ErrBadRequest": "the connection is closed",
}

func TestEveryExportedErrorHasACode(t *testing.T) {
	mapped := map[string]bool{}
	for _, n := range parseErrorNames(t, "errors.go", tableErrs) {
		require.False(t, mapped[n], "%s appears twice in errorTable", n)
		mapped[n] = true
	}
	require.NotEmpty(t, mapped)
	declared := map[string]bool{}
	for _, pkg := range []string{"logstore", "replication", "protocol", "internal/server/security", "handlers"} {
		err := filepath.WalkDir(filepath.Join("..", pkg), func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Name() == "internal" {
				return filepath.SkipDir // The parent package exports the errors that its callers need.
			}
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			for _, n := range parseErrorNames(t, path, declaredErrs) {
				declared[n] = true
				if internalErrs[n] == "" {
					require.True(t, mapped[n], "%s (%s) is missing from errorTable", n, path)
				}
			}
			return nil
		})
		require.NoError(t, err)
	}
	require.True(t, declared["logstore.ErrStorage"] && declared["protocol.ErrCorrupt"])
	for n := range internalErrs {
		require.True(t, declared[n], "%s is not declared any more", n)
	}
}

func TestErrorCodeMappingByAPIVersion(t *testing.T) {
	h := &Handlers{Logger: slog.New(slog.DiscardHandler)}
	wrapped := fmt.Errorf("append t-0: %w", logstore.ErrStorage)
	for _, c := range []struct {
		err     error
		key     kmsg.Key
		version int16
		want    *kerr.Error
	}{
		{wrapped, kmsg.Fetch, 5, kerr.NotLeaderForPartition},
		{wrapped, kmsg.Fetch, 6, kerr.KafkaStorageError},
		{wrapped, kmsg.ListOffsets, 1, kerr.KafkaStorageError},
		{errPartitionNotInTxn, kmsg.Produce, 10, kerr.InvalidTxnState},
		{protocol.ErrShortBatch, kmsg.Produce, 9, kerr.CorruptMessage},
		{&protocol.RecordErrors{Err: protocol.ErrInvalidTimestamp}, kmsg.Produce, 9, kerr.InvalidTimestamp},
		{errors.New("unmapped error"), kmsg.Produce, 9, kerr.UnknownServerError},
		{kerr.NotController, kmsg.Produce, 9, kerr.NotController},
		// Kafka's coordinators do not retry UNKNOWN_SERVER_ERROR.
		{context.Canceled, kmsg.WriteTxnMarkers, 1, kerr.RequestTimedOut},
	} {
		require.Equal(t, c.want.Code, h.errorCodeFor(c.err, c.key, c.version), "%v", c)
	}
	require.Zero(t, h.errorCodeFor(nil, kmsg.Fetch, 1))
}
