package archtest

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClientSideCodeUsesRequestLayer(t *testing.T) {
	require.Empty(t, RequestLayerViolations(module(t)))
}

func TestCopiesOfRequestLayerAreReported(t *testing.T) {
	const source = `package p
func sleep() {}
func f(r *http.Request) {
	_ = kerr.ErrorForCode(1)
	kmsg.NewPtrDescribeConfigsRequest()
	req.RequestWith(ctx, client)
	client.Broker(1).Request(ctx, req)
	_ = kclient.Policy{Retriable: nil}
}
`
	root := t.TempDir()
	for _, path := range []string{
		"internal/admin/x/a.go", "internal/admin/x/a_test.go", "internal/cli/kafkatools/a.go", "replication/a.go",
	} {
		write(t, root, path, source)
	}
	sources, err := Load(root)
	require.NoError(t, err)
	require.Equal(t, []string{
		"internal/admin/x/a.go:2: replace sleep with internal/kclient.Sleep",
		"internal/admin/x/a.go:4: replace kerr.ErrorForCode with internal/kclient.ResponseError",
		"internal/admin/x/a.go:5: replace kmsg.NewPtrDescribeConfigsRequest with internal/kclient.DescribeConfigs",
		"internal/admin/x/a.go:6: replace RequestWith with internal/kclient.Send",
		"internal/admin/x/a.go:7: replace Request with internal/kclient.Send",
	}, RequestLayerViolations(sources))
}
