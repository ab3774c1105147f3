package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/admin/schema"
	"minikafka/broker/brokerregistry"
	"minikafka/internal/testutil/testcluster"
	"minikafka/internal/testutil/testtier"
)

const randomPartitions = 3

// order is a generated record with the facts that the test's filters ask about.
type order struct {
	*kgo.Record
	city   string
	amount int
}

// position is a record of a result.
type position struct {
	Partition   int32
	Offset      int64
	Transaction string
}

// randomTopic is a compacted topic with transactions, unordered timestamps and all compression codecs.
type randomTopic struct {
	*testing.T
	broker *testcluster.Broker
	random *rand.Rand
	name   string
	start  time.Time
	encode func(text []byte) ([]byte, error)
	orders []order
}

func (r *randomTopic) randomTime() time.Time {
	return r.start.Add(time.Duration(r.random.IntN(200)) * time.Second)
}

func (r *randomTopic) newOrder(partition int32, key string, timestamp time.Time) *kgo.Record {
	i := r.random.IntN(3)
	o := order{city: []string{"Köln", "東京", "Oslo"}[i], amount: 1 + r.random.IntN(100)}
	escaped := []string{`K\u00f6ln`, `\u6771\u4eac`, "Oslo"}[i]
	value, err := r.encode(fmt.Appendf(nil, `{"city":"%s","amounts":[0,%d]}`, escaped, o.amount))
	require.NoError(r, err)
	o.Record = &kgo.Record{
		Topic: r.name, Partition: partition, Timestamp: timestamp, Key: []byte(key), Value: value,
		Headers: []kgo.RecordHeader{{Key: "parity", Value: fmt.Append(nil, o.amount%2)}},
	}
	r.orders = append(r.orders, o)
	return o.Record
}

// produceRandom writes several runs of records, then one with a timestamp to each partition.
func (r *randomTopic) produceRandom(last time.Time) {
	codecs := []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(),
		kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	}
	manual := kgo.RecordPartitioner(kgo.ManualPartitioner())
	for _, run := range r.random.Perm(len(codecs)) {
		opts := []kgo.Opt{manual, kgo.ProducerBatchCompression(codecs[r.random.IntN(len(codecs))])}
		isTransactional := run < 3
		if isTransactional {
			opts = append(opts, kgo.TransactionalID(r.name))
		}
		client := r.broker.NewClient(opts...)
		var records []*kgo.Record
		for range 1 + r.random.IntN(40) {
			records = append(records,
				r.newOrder(r.random.Int32N(randomPartitions), fmt.Sprint("k", r.random.IntN(20)), r.randomTime()))
		}
		if isTransactional {
			require.NoError(r, client.BeginTransaction())
		}
		require.NoError(r, client.ProduceSync(r.Context(), records...).FirstErr())
		if isTransactional {
			require.NoError(r, client.EndTransaction(r.Context(), run > 0))
		}
	}
	client := r.broker.NewClient(manual)
	for p := range int32(randomPartitions) {
		// Compaction removes the first, so it visibly changes each partition.
		twins := []*kgo.Record{r.newOrder(p, "twin", r.start), r.newOrder(p, "twin", r.start)}
		require.NoError(r, client.ProduceSync(r.Context(), twins...).FirstErr())
		require.NoError(r, client.ProduceSync(r.Context(), r.newOrder(p, "last", last)).FirstErr())
	}
}

// scan returns the orders that an ordinary read_committed consumer receives, by partition and offset.
func (r *randomTopic) scan() (received []order) {
	client := r.broker.NewClient(kgo.ConsumeTopics(r.name), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(10*time.Millisecond))
	defer client.Close()
	isReceived := map[position]bool{}
	isMissing := func(o order) bool { return !isReceived[position{Partition: o.Partition, Offset: o.Offset}] }
	for slices.ContainsFunc(r.orders[len(r.orders)-3*randomPartitions:], func(o order) bool {
		return string(o.Key) == "last" && isMissing(o)
	}) {
		fetches := client.PollFetches(r.Context())
		require.NoError(r, fetches.Err())
		for k := range fetches.RecordsAll() {
			isReceived[position{Partition: k.Partition, Offset: k.Offset}] = true
		}
	}
	received = slices.DeleteFunc(slices.Clone(r.orders), isMissing)
	slices.SortStableFunc(received, func(a, b order) int { return int(a.Partition - b.Partition) })
	return received
}

// randomFilter returns a filter as flags, as query parameters and as a predicate.
func (r *randomTopic) randomFilter() (flags []string, query url.Values, matches func(order) bool) {
	amount, key := r.random.IntN(100), fmt.Sprint("k", r.random.IntN(20))
	since, until := r.randomTime().Add(-time.Minute), r.randomTime().Add(time.Minute)
	conditions := []struct {
		flag, parameter, value string
		matches                func(order) bool
	}{
		{"--search=", "q", "KÖLN", func(o order) bool { return o.city == "Köln" }},
		{"--key=", "key", key, func(o order) bool { return string(o.Key) == key }},
		{"--header=", "header", "parity=1", func(o order) bool { return o.amount%2 == 1 }},
		{"--field=", "field", "city=東京", func(o order) bool { return o.city == "東京" }},
		{"--field=", "field", fmt.Sprint("amounts[*]>", amount), func(o order) bool { return o.amount > amount }},
		{"--offset=@", "since", since.Format(time.RFC3339), func(o order) bool { return !o.Timestamp.Before(since) }},
		{"--until=@", "until", until.Format(time.RFC3339), func(o order) bool { return o.Timestamp.Before(until) }},
	}
	query = url.Values{}
	chosen := r.random.Perm(len(conditions))[:1+r.random.IntN(2)]
	for _, i := range chosen {
		flags = append(flags, conditions[i].flag+conditions[i].value)
		query.Add(conditions[i].parameter, conditions[i].value)
	}
	return flags, query, func(o order) bool {
		return !slices.ContainsFunc(chosen, func(i int) bool { return !conditions[i].matches(o) })
	}
}

func (r *randomTopic) parseLines(result readResult) (found []position) {
	require.False(r, result.failed, result.output+result.stderr)
	for line := range strings.Lines(result.output) {
		var p position
		require.NoError(r, json.Unmarshal([]byte(line), &p), line)
		found = append(found, p)
	}
	return found
}

// search follows the cursors of a search, and omits the records that it marks as aborted.
func (r *randomTopic) search(query string) (found []position) {
	events := regexp.MustCompile(`event: (\w+)\ndata: (.*)`)
	for cursor := ""; ; {
		result := requestConsole(r.Context(), r.broker.Addr, "topics/"+r.name+"/search?limit=40&"+query+cursor)
		require.False(r, result.failed, result.output)
		var progress struct{ Next string }
		for _, event := range events.FindAllStringSubmatch(result.output, -1) {
			var records []position
			into := map[string]any{"records": &records, "progress": &progress}[event[1]]
			require.NoError(r, json.Unmarshal([]byte(event[2]), into), event[0])
			for _, p := range records {
				if p.Transaction != "aborted" {
					found = append(found, position{Partition: p.Partition, Offset: p.Offset})
				}
			}
		}
		if progress.Next == "" {
			return found
		}
		cursor = "&cursor=" + progress.Next
	}
}

func (r *randomTopic) verify() {
	r.broker.CreateTopic(r.name, randomPartitions, "cleanup.policy=compact", "segment.ms=2400000")
	r.produceRandom(r.start.Add(50 * time.Minute)) // That timestamp rolls the segment, which is then compacted once.
	require.Eventually(r, func() bool {
		twins := slices.DeleteFunc(r.scan(), func(o order) bool { return string(o.Key) != "twin" })
		return len(twins) == randomPartitions
	}, time.Minute, 20*time.Millisecond)
	r.produceRandom(r.start)
	all := r.scan()

	export := func(query string) []position {
		return r.parseLines(requestConsole(r.Context(), r.broker.Addr, "topics/"+r.name+"/export?"+query))
	}
	consume := func(flags ...string) []position {
		args := append([]string{"consume", r.name, "-b", r.broker.Addr}, flags...)
		return r.parseLines(runCommand(r.Context(), args...))
	}
	for range 6 {
		flags, query, matches := r.randomFilter()
		var want []position
		for _, o := range all {
			if matches(o) {
				want = append(want, position{Partition: o.Partition, Offset: o.Offset})
			}
		}
		require.Equal(r, want, consume(flags...), "consume %s", flags)
		require.Equal(r, want, export(query.Encode()), "export %s", flags)
		require.ElementsMatch(r, want, r.search(query.Encode()+"&from=oldest"), "search %s", flags)
		require.ElementsMatch(r, want, r.search(query.Encode()+"&from=newest"), "backward search %s", flags)
	}

	const last = 12
	var want []position
	for i, o := range all {
		if i+last >= len(all) || all[i+last].Partition != o.Partition {
			want = append(want, position{Partition: o.Partition, Offset: o.Offset})
		}
	}
	require.Equal(r, want, consume(fmt.Sprint("--offset=", -last)))
	require.Equal(r, want, export(fmt.Sprint("from=", -last)))
}

func TestConsumeSearchAndExportEqualNaiveScan(t *testing.T) {
	testtier.Require(t, testtier.CI)
	t.Parallel()
	starter := testcluster.WithoutTasksOrFsync()
	starter.SchemaRegistry = brokerregistry.New
	b := starter.Start(t, "minikafka.schema.registry.listeners=127.0.0.1:0", "log.cleaner.backoff.ms=20",
		"transaction.state.log.num.partitions=1")
	registry := schema.BuiltIn(b.NewClient())
	definitions := []*schema.Definition{
		nil,
		{Type: schema.Avro, Text: `{"type":"record","name":"Order","fields":[{"name":"city","type":"string"},` +
			`{"name":"amounts","type":{"type":"array","items":"int"}}]}`},
		{Type: schema.Protobuf, Text: `syntax = "proto3";` +
			`message Order { string city = 1; repeated int32 amounts = 2; }`},
		{Type: schema.JSON, Text: `{"type":"object"}`},
	}
	for seed := range len(definitions) * (testtier.Size{CI: 1, Endurance: 10}).Get(t) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			r := &randomTopic{
				T: t, broker: b, random: rand.New(rand.NewPCG(uint64(seed), 0)), name: fmt.Sprint("orders", seed),
				start: time.Now().Truncate(time.Second), encode: func(text []byte) ([]byte, error) { return text, nil },
			}
			if definition := definitions[seed%len(definitions)]; definition != nil {
				v, err := registry.Register(t.Context(), r.name+"-value", definition, false)
				require.NoError(t, err)
				name := schema.SubjectVersion{Subject: v.Subject, Version: v.Version}
				encoder, err := registry.NewEncoder(t.Context(), name, "")
				require.NoError(t, err)
				r.encode = encoder.Encode
			}
			r.verify()
		})
	}
}
