package privatetag

import (
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/spec/mirrorspec"
	"minikafka/internal/spec/registryspec"
)

type field[T any] interface {
	~uint32
	Set(*kmsg.Tags, T)
	Get(*kmsg.Tags) (T, bool, error)
}

func requireEncoding[T any, F field[T]](t *testing.T, f F, value T, want string) {
	t.Helper()
	var tags kmsg.Tags
	_, ok, err := f.Get(&tags)
	require.NoError(t, err)
	require.False(t, ok)
	f.Set(&tags, value)
	data, _ := Find(&tags, uint32(f))
	require.Equal(t, want, string(data))
	decoded, ok, err := f.Get(&tags)
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, value, decoded)
}

func requireMalformed[T any, F field[T]](t *testing.T, f F, data string) {
	t.Helper()
	var tags kmsg.Tags
	tags.Set(uint32(f), []byte(data))
	value, ok, err := f.Get(&tags)
	require.Error(t, err)
	require.False(t, ok)
	require.Zero(t, value)
}

// Nodes and clients of other versions depend on these bytes.
func TestEncodingsAreStable(t *testing.T) {
	binary := func(digits string) string {
		data, err := hex.DecodeString(strings.ReplaceAll(digits, " ", ""))
		require.NoError(t, err)
		return string(data)
	}
	padded := func(digits string) string { return (binary(digits) + strings.Repeat("\x00", 96))[:96] }
	const id = "07000000000000000000000000000000 "
	requireEncoding(t, ExemptsAdding.Request(), Empty{}, "")
	requireEncoding(t, UnusableName, "reason", "reason")
	requireEncoding(t, ReplicaReport, []byte("report"), "report")
	requireEncoding(t, ShareEpochLimit, int32(258), binary("00000102"))
	requireEncoding(t, AppliedOffset, int64(-2), binary("fffffffffffffffe"))
	requireEncoding(t, AwaitedReplicas, Int32s{1, 2}, binary("00000001 00000002"))
	requireEncoding(t, AwaitedReplicas, Int32s{}, "")
	requireEncoding(t, SchemaRegistryExcluded.Response(), []int32{1, 2}, "[1,2]")
	requireEncoding(t, SchemaRegistryCall.Request(), registryspec.Request{Method: "GET", URI: "/", Body: []byte("b")},
		`{"method":"GET","uri":"/"}`+"\nb")
	requireEncoding(t, RestoreAppend.Request(),
		mirrorspec.RestoreAppend{TopicID: [16]byte{7}, StartedMs: 1, From: 2, Final: true},
		binary(id+"0000000000000001 0000000000000002 01"))
	requireEncoding(t, RetainedRecords, uint32(5), padded("00000005"))
	requireEncoding(t, ReplicaLogEnd, LogEnd{BrokerEpoch: 1, Offset: 2, LastEpoch: 3},
		padded("0000000000000001 0000000000000002 00000003"))
	requireEncoding(t, ReplicaHighWatermark, HighWatermark{TopicID: [16]byte{7}, Offset: 2, LastEpoch: 3},
		padded(id+"0000000000000002 00000003"))
}

func TestMalformedValuesAreReported(t *testing.T) {
	requireMalformed[int64](t, AppliedOffset, "1234567")
	requireMalformed[int64](t, AppliedOffset, "123456789")
	requireMalformed[[]string](t, DeleteStrayLogs.Request(), `["a",1]`)
	requireMalformed[mirrorspec.RestoreAppend](t, RestoreAppend.Request(), "short")
	requireMalformed[LogEnd](t, ReplicaLogEnd, strings.Repeat("x", 19))
}

func TestFetchAndProduceTagsAllocateOnlyForTheSearch(t *testing.T) {
	var tags kmsg.Tags
	RetainedRecords.Set(&tags, 1000)
	search := testing.AllocsPerRun(100, func() { Find(&tags, 0) })
	require.Equal(t, search, testing.AllocsPerRun(100, func() { _, _, _ = RetainedRecords.Get(&tags) }))
	require.Equal(t, search, testing.AllocsPerRun(100, func() { RestoreAppend.Request().IsSet(&tags) }))
	require.EqualValues(t, 1, testing.AllocsPerRun(100, func() { RetainedRecords.Set(&tags, 1000) }))
}
