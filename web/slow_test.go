package web

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/brokertest"
	"minikafka/protocol"
)

// deaf is a connection that gets no answer any more once it has sent records.
type deaf struct {
	net.Conn
	sent chan struct{}
}

func (d *deaf) Write(b []byte) (int, error) {
	if len(b) > 6 && binary.BigEndian.Uint16(b[4:]) == 0 { // Produce
		close(d.sent)
	}
	return d.Conn.Write(b)
}

func (d *deaf) Read(b []byte) (int, error) {
	for {
		n, err := d.Conn.Read(b)
		select {
		case <-d.sent:
			if err == nil {
				continue
			}
		default:
		}
		return n, err
	}
}

func TestARecordWithoutAnAnswerHoldsNoPlace(t *testing.T) {
	b := brokertest.Start(t)
	sent := make(chan struct{})
	c := New(Options{
		Broker: func() string { return b.Addr }, Change: func(*http.Request) error { return nil },
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, address)
			return &deaf{nc, sent}, err
		},
	})
	t.Cleanup(c.Close)
	client, done, err := c.connect(&visitor{access: c.anybody})
	require.NoError(t, err)
	_, err = kadm.NewClient(client.raw).CreateTopic(t.Context(), 1, 1, nil, "t")
	require.NoError(t, err)
	done()
	ctx, cancel := context.WithCancel(t.Context())
	answered := make(chan struct{})
	go func() {
		defer close(answered)
		r := httptest.NewRequestWithContext(ctx, http.MethodPost, "/api/v1/topics/t/messages", strings.NewReader(`{"value":"v"}`))
		r.Header.Set("Content-Type", "application/json")
		c.ServeHTTP(httptest.NewRecorder(), r)
	}()
	<-sent
	cancel()
	select {
	case <-answered:
	case <-time.After(15 * time.Second):
		require.Fail(t, "the request goes on")
	}
}

// withTopic is a console, a client of it, and an empty topic t.
func withTopic(t *testing.T, o Options) (*Console, *clusterClient) {
	t.Helper()
	c := New(o)
	t.Cleanup(c.Close)
	client, done, err := c.connect(&visitor{access: c.anybody})
	require.NoError(t, err)
	t.Cleanup(done)
	_, err = client.CreateTopic(t.Context(), 1, 1, nil, "t")
	require.NoError(t, err)
	return c, client
}

func TestASearchThatTakesTooLongCanGoOn(t *testing.T) {
	b := brokertest.Start(t)
	_, client := withTopic(t, Options{Broker: func() string { return b.Addr }})
	require.NoError(t, client.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}, &kgo.Record{Topic: "t"}).FirstErr())
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/?q=tea", nil)
	r.SetPathValue("topic", "t")
	run, err := search(t.Context(), client, r)
	require.NoError(t, err)
	over, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	w := httptest.NewRecorder()
	run(over, w)
	require.Contains(t, w.Body.String(), `{"searched":0,"total":2,"found":0,"done":true,"next":"newer-0:0"}`)
}

// standing is a reader who takes nothing until he may.
type standing struct {
	*httptest.ResponseRecorder
	begun, may chan struct{}
}

func (s *standing) Write(b []byte) (int, error) {
	select {
	case s.begun <- struct{}{}:
	case <-s.may:
	}
	<-s.may
	return s.ResponseRecorder.Write(b)
}

// One who reads no answer, or has to wait for his quota, makes nobody else wait.
func TestNobodyHasTheConsoleForHimself(t *testing.T) {
	b := brokertest.Start(t)
	c, _ := withTopic(t, Options{Broker: func() string { return b.Addr }})
	ask := func(from string, w http.ResponseWriter) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/topics", nil)
		r.RemoteAddr = from + ":1"
		c.ServeHTTP(w, r)
	}
	begun, may := make(chan struct{}), make(chan struct{})
	var asking sync.WaitGroup
	for range requestsAtOnce {
		asking.Go(func() { ask("192.0.2.1", &standing{httptest.NewRecorder(), begun, may}) })
	}
	for range requestsOfOne {
		<-begun
	}
	for range 20 { // meanwhile the others may begin
		w := httptest.NewRecorder()
		ask("192.0.2.2", w)
		require.Equal(t, http.StatusOK, w.Code, w.Body)
		select {
		case <-begun:
		default:
		}
	}
	close(may)
	asking.Wait()
}

func TestTwoUsersSearchAtOnce(t *testing.T) {
	b := brokertest.Start(t)
	c, client := withTopic(t, Options{Broker: func() string { return b.Addr }})
	require.NoError(t, client.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("tea")}).FirstErr())
	search := func(from string, w http.ResponseWriter) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/api/v1/topics/t/search?q=tea", nil)
		r.RemoteAddr = from + ":1"
		c.ServeHTTP(w, r)
	}
	code := func(from string) int {
		w := httptest.NewRecorder()
		search(from, w)
		return w.Code
	}
	may := make(chan struct{})
	var searching sync.WaitGroup
	stand := func(from string) *standing {
		s := &standing{httptest.NewRecorder(), make(chan struct{}), may}
		searching.Go(func() { search(from, s) })
		<-s.begun
		return s
	}
	first := stand("192.0.2.1")
	require.Equal(t, http.StatusServiceUnavailable, code("192.0.2.1"), "he has one already")
	require.Equal(t, http.StatusOK, code("192.0.2.2"))
	second := stand("192.0.2.2")
	require.Equal(t, http.StatusServiceUnavailable, code("192.0.2.3"), "there are two")
	close(may)
	searching.Wait()
	for _, w := range []*standing{first, second} {
		require.Contains(t, w.Body.String(), `"text":"tea"`)
	}
	require.Equal(t, http.StatusOK, code("192.0.2.3"))
}

// faulty is a connection that breaks when it is to send something.
type faulty struct {
	net.Conn
	part []byte
}

func (f *faulty) Write(b []byte) (int, error) {
	if bytes.Contains(b, f.part) {
		return 0, net.ErrClosed
	}
	return f.Conn.Write(b)
}

func TestAGroupIsNotResetToOffsetsThatNobodyTold(t *testing.T) {
	b := brokertest.Start(t)
	when := time.UnixMilli(1e12)
	c, client := withTopic(t, Options{
		Broker: func() string { return b.Addr }, Change: func(*http.Request) error { return nil },
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := new(net.Dialer).DialContext(ctx, network, address)
			return &faulty{nc, binary.BigEndian.AppendUint64(nil, uint64(when.UnixMilli()))}, err
		},
	})
	require.NoError(t, client.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	require.NoError(t, client.CommitAllOffsets(t.Context(), "g", kadm.Offsets{"t": {0: {Topic: "t", At: 0, LeaderEpoch: -1}}}))
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/api/v1/groups/g/reset",
		strings.NewReader(`{"topic":"t","to":"`+when.UTC().Format(time.RFC3339)+`"}`))
	r.Header.Set("Content-Type", "application/json")
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	require.Equal(t, http.StatusServiceUnavailable, w.Code, w.Body)
}

func TestWhatIsDeletedMeanwhileEndsNoReading(t *testing.T) {
	b := brokertest.Start(t)
	_, client := withTopic(t, Options{Broker: func() string { return b.Addr }})
	for i, begin := range []stream{{begin: export}, {begin: search}} {
		require.NoError(t, client.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte("old")}, &kgo.Record{Topic: "t", Value: []byte("tea")}).FirstErr())
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/?q=e", nil)
		r.SetPathValue("topic", "t")
		run, err := begin.begin(t.Context(), client, r)
		require.NoError(t, err)
		var all kadm.Offsets
		all.Add(kadm.Offset{Topic: "t", At: int64(2*i + 1)})
		_, err = client.DeleteRecords(t.Context(), all)
		require.NoError(t, err)
		w := httptest.NewRecorder()
		run(t.Context(), w)
		require.Equal(t, http.StatusOK, w.Code, w.Body)
		require.Contains(t, w.Body.String(), "tea")
		require.NotContains(t, w.Body.String(), "problem")
	}
}

// counting tells how long a reader may take.
type counting struct {
	*httptest.ResponseRecorder
	until time.Time
}

func (c *counting) SetWriteDeadline(t time.Time) error {
	c.until = t
	return nil
}

func TestAnExportSendsSomethingNowAndThen(t *testing.T) {
	w := httptest.NewRecorder()
	x := &exporting{taker: &patient{ResponseWriter: w, sent: time.Now().Add(-time.Minute)}, reading: &reading{}}
	x.out = bufio.NewWriter(x.taker)
	x.choose("tea")
	_, _ = x.out.WriteString("found before")
	require.False(t, x.wanted(0, &protocol.Record{}))
	require.Equal(t, "found before", w.Body.String())
	require.True(t, w.Flushed)
	_, _ = x.out.WriteString(", and now")
	require.False(t, x.wanted(1, &protocol.Record{}))
	require.Equal(t, "found before", w.Body.String(), "not each by itself")
}

func TestAnExportWaitsForSlowReaders(t *testing.T) {
	w := &counting{ResponseRecorder: httptest.NewRecorder()}
	_, err := (&patient{ResponseWriter: w}).Write([]byte("tea"))
	require.NoError(t, err)
	require.Greater(t, time.Until(w.until), time.Minute-time.Second, "a socket has megabytes, and a slow line takes them at once only")
}

func TestRecordsThatANewLeaderDoesNotShowYetAreNotTakenForDeleted(t *testing.T) {
	b := brokertest.Start(t)
	_, client := withTopic(t, Options{Broker: func() string { return b.Addr }})
	require.NoError(t, client.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	topic, err := client.FindTopic(t.Context(), "t")
	require.NoError(t, err)
	r := &reading{clusterClient: client, topic: topic}
	next, err := r.read(t.Context(), 0, 0, 2, func(*record) bool { return true }) // the old leader had two
	require.ErrorIs(t, err, kerr.OffsetNotAvailable)
	require.EqualValues(t, 1, next, "to go on there")
}
