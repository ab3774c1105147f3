package admin

import (
	"bufio"
	"bytes"
	"encoding/json/jsontext"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/records/recordwriter"
)

func printForTerminal(t *testing.T, r *kgo.Record) []byte {
	record := new(FetchedRecord).Reset(r, true)
	record.IsForTerminal = true
	var line bytes.Buffer
	out := bufio.NewWriter(&line)
	require.NoError(t, record.WriteJSON(out))
	require.NoError(t, out.Flush())
	return line.Bytes()
}

func TestTerminalShowsEachPartOnItsOwnMerits(t *testing.T) {
	line := printForTerminal(t, &kgo.Record{Key: []byte("\xff"), Value: []byte("text\x1b"), Headers: []kgo.RecordHeader{
		{Key: "reason", Value: []byte("timeout")},
		{Key: "kafka_dlt-original-partition", Value: []byte("\x00\x00\x00\x80")},
		{Key: "other", Value: []byte("\x00\x00\x00\x80")},
	}})
	require.Contains(t, string(line), `"key":{"base64":"/w=="},"value":"text\u001b","headers":[`+
		`{"name":"reason","value":"timeout"},`+
		`{"name":"kafka_dlt-original-partition","value":128,"valueFormat":"INT32"},`+
		`{"name":"other","value":{"base64":"AAAAgA=="}}]}`)
}

func TestTerminalOutputLoadsWithoutLoss(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	names := []string{"kafka_dlt-original-offset", "retry_topic-attempts", "retry_topic-backoff-timestamp", "trace"}
	random := func() []byte {
		const alphabet = "\x00\x00\x01\x80\xff\"{a1"
		data := make([]byte, rng.IntN(10))
		for i := range data {
			data[i] = alphabet[rng.IntN(len(alphabet))]
		}
		return data
	}
	for range 500 {
		r := &kgo.Record{Topic: "t", Key: random(), Value: random()}
		for _, name := range names {
			r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: random()})
		}
		line := printForTerminal(t, r)
		var loaded recordwriter.Record
		decoder := jsontext.NewDecoder(bytes.NewReader(line), recordwriter.DecoderOptions())
		require.NoError(t, new(recordwriter.Parser).Parse(decoder, &loaded), "%s", line)
		require.Equal(t, r.Key, loaded.Key.Data, "%s", line)
		require.Equal(t, r.Value, loaded.Value.Data, "%s", line)
		for i, h := range r.Headers {
			require.Equal(t, h.Value, loaded.Headers[i].Value.Data, "%s", line)
		}
	}
}
