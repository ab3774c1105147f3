package protocol

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/internal/testutil/testtier"
)

// testElementLimit is high enough for every test that does not target the element limit.
const testElementLimit = 1 << 20

func checkRequestBody(key, version int16, body []byte) error {
	_, err := CheckRequest(key, version, body, testElementLimit)
	return err
}

// randomFiller populates kmsg messages with random values.
type randomFiller struct {
	rng      *rand.Rand
	arrayLen int // Length of the top-level arrays.
	// Lowercase names of the tagged fields that are invalid in this version but that kmsg would
	// encode.
	forbidden map[string]bool
}

// collectForbiddenTags records the names of the tagged fields that l forbids.
func (f *randomFiller) collectForbiddenTags(l *layout) {
	for _, fields := range [][]layoutField{l.fields, l.tags} {
		for i := range fields {
			if fields[i].kind == kindForbiddenTag {
				f.forbidden[strings.ReplaceAll(fields[i].name, "_", "")] = true
			}
			if fields[i].elem != nil {
				f.collectForbiddenTags(fields[i].elem)
			}
		}
	}
}

func (f *randomFiller) fill(v reflect.Value, depth int) {
	switch v.Kind() { //nolint:exhaustive // kmsg uses no other kinds
	case reflect.Bool:
		v.SetBool(f.rng.IntN(2) == 0)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(f.rng.Int64() >> f.rng.IntN(64))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(f.rng.Uint64() >> f.rng.IntN(64))
	case reflect.Float64:
		v.SetFloat(f.rng.Float64())
	case reflect.String:
		v.SetString(string(make([]byte, f.rng.IntN(200)>>f.rng.IntN(8))))
	case reflect.Pointer:
		v.SetZero()
		if f.rng.IntN(3) > 0 {
			v.Set(reflect.New(v.Type().Elem()))
			f.fill(v.Elem(), depth)
		}
	case reflect.Slice:
		n := f.rng.IntN(4)
		if depth == 0 && n > 0 {
			n = f.arrayLen
		}
		v.SetZero() // Encodes as null if the field is nullable.
		if n > 0 || f.rng.IntN(2) == 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		f.fillAll(v, depth+1)
	case reflect.Array:
		f.fillAll(v, depth)
	case reflect.Struct:
		f.fillStruct(v, depth)
	default:
		panic(v.Kind())
	}
}

func (f *randomFiller) fillAll(v reflect.Value, depth int) {
	for i := range v.Len() {
		f.fill(v.Index(i), depth)
	}
}

func (f *randomFiller) fillStruct(v reflect.Value, depth int) {
	if tags, ok := v.Addr().Interface().(*kmsg.Tags); ok {
		for range f.rng.IntN(3) * f.rng.IntN(2) {
			tags.Set(uint32(1000+f.rng.IntN(1000)), make([]byte, f.rng.IntN(5)))
		}
		return
	}
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if f.forbidden[strings.ToLower(name)] {
			fresh := reflect.New(v.Type())
			fresh.MethodByName("Default").Call(nil)
			v.Field(i).Set(fresh.Elem().Field(i))
		} else if name != "Version" {
			f.fill(v.Field(i), depth)
		}
	}
}

// forEachRequestVersion calls f for each Kafka API version that kmsg supports.
func forEachRequestVersion(f func(api *requestLayouts, req kmsg.Request)) (apis, versions int) {
	for key := range requests {
		api := lookupAPI(int16(key))
		if api == nil {
			continue
		}
		apis++
		for v := api.min; v <= api.max; v++ {
			req := kmsg.RequestForKey(int16(key))
			if v > req.MaxVersion() {
				continue
			}
			versions++
			req.SetVersion(v)
			f(api, req)
		}
	}
	return apis, versions
}

func randomRequestBody(rng *rand.Rand, req kmsg.Request, arrayLen int) []byte {
	v := req.GetVersion()
	f := &randomFiller{rng: rng, arrayLen: arrayLen, forbidden: map[string]bool{}}
	api := lookupAPI(req.Key())
	f.collectForbiddenTags(api.layouts()[v-api.min])
	f.fill(reflect.ValueOf(req).Elem(), 0)
	req.SetVersion(v)
	return req.AppendTo(nil)
}

// estimateDecodeMemory walks body without a memory limit and returns the charged memory and the
// unread bytes.
func estimateDecodeMemory(api *requestLayouts, version int16, body []byte) (memory int, rest []byte, err *LayoutError) {
	const unlimited = 1 << 40
	w := schemaWalker{b: body, elements: testElementLimit, memory: unlimited}
	err = w.walkLayout(api.layouts()[version-api.min])
	return unlimited - w.memory, w.b, err
}

func TestCheckRequestAcceptsKmsgEncodings(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	apis, versions := forEachRequestVersion(func(api *requestLayouts, req kmsg.Request) {
		rounds := testtier.Size{Quick: 8, CI: 40}.Get(t)
		for range rounds {
			body := randomRequestBody(rng, req, 1+rng.IntN(4))
			_, rest, lerr := estimateDecodeMemory(api, req.GetVersion(), body)
			require.Nil(t, lerr, "%s v%d\n%+v", api.name, req.GetVersion(), req)
			require.Empty(t, rest, "%s v%d", api.name, req.GetVersion())
			require.NoError(t, checkRequestBody(req.Key(), req.GetVersion(), append(body, 1, 2, 3)),
				"Kafka allows bytes after the body")
		}
		require.Equal(t, req.IsFlexible(), req.GetVersion() >= api.flexible, "%s v%d", api.name, req.GetVersion())
	})
	require.Equal(t, 91, apis, "Kafka 4.4 has 95 API keys, of which 4 are removed")
	require.Greater(t, versions, 250)
}

func TestCheckRequestRejectsTruncatedBodies(t *testing.T) {
	rng := rand.New(rand.NewPCG(2, 2))
	forEachRequestVersion(func(api *requestLayouts, req kmsg.Request) {
		rounds := testtier.Size{Quick: 1, CI: 4}.Get(t)
		for range rounds {
			body := randomRequestBody(rng, req, 2)
			for n := range body {
				err := checkRequestBody(req.Key(), req.GetVersion(), body[:n])
				require.ErrorIs(t, err, ErrBadRequest, "%s v%d truncated to %d of %d bytes", api.name, req.GetVersion(),
					n, len(body))
			}
		}
	})
}

// allocatedBytes returns the bytes that f allocates. It takes the minimum of three runs, because
// other goroutines also allocate.
func allocatedBytes(f func()) uint64 {
	minBytes := uint64(math.MaxUint64)
	for range 3 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f()
		runtime.ReadMemStats(&after)
		minBytes = min(minBytes, after.TotalAlloc-before.TotalAlloc)
	}
	return minBytes
}

// measureDecodeMemory returns the bytes that kmsg allocates to decode body.
func measureDecodeMemory(key, version int16, body []byte) (bytes uint64, err error) {
	bytes = allocatedBytes(func() {
		req := kmsg.RequestForKey(key)
		req.SetVersion(version)
		err = req.ReadFrom(body)
	})
	return bytes, err
}

// requestStructBytes allows for the top-level request struct, which CheckRequest does not charge.
const requestStructBytes = 4096

func TestDecodeMemoryEstimateIsUpperBound(t *testing.T) {
	raceFactor := 1
	if testtier.RaceEnabled {
		// Under the race detector, append(s, make(...)...) also allocates its argument.
		raceFactor = 2
	}
	rng := rand.New(rand.NewPCG(3, 3))
	forEachRequestVersion(func(api *requestLayouts, req kmsg.Request) {
		rounds := testtier.Size{Quick: 1, CI: 4}.Get(t)
		for range rounds {
			body := randomRequestBody(rng, req, 100)
			memory, _, lerr := estimateDecodeMemory(api, req.GetVersion(), body)
			require.Nil(t, lerr)
			got, err := measureDecodeMemory(req.Key(), req.GetVersion(), body)
			require.NoError(t, err)
			require.LessOrEqual(t, got, uint64(raceFactor*memory+requestStructBytes), "%s v%d, %d bytes", api.name,
				req.GetVersion(), len(body))
		}
	})
}

func TestCheckRequestRejectsHugeTagCountCheaply(t *testing.T) {
	bomb := []byte{1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f} // kmsg takes 50 s to decode this body.
	got := allocatedBytes(func() { require.ErrorIs(t, checkRequestBody(18, 3, bomb), ErrBadRequest) })
	require.Less(t, got, uint64(1<<20))
	require.EqualError(t, checkRequestBody(18, 3, bomb),
		"ApiVersions version 3: tags: too many tags (4294967295, limit 64)")
}

// The test injects large lengths that would pass a naive "count <= remaining bytes" check.
func TestMaliciousLengthsStayWithinDecodeMemoryLimit(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 4))
	padding := make([]byte, 64<<10)
	var hostile []byte
	forEachRequestVersion(func(api *requestLayouts, req kmsg.Request) {
		body := randomRequestBody(rng, req, 2)
		maxStep := testtier.Size{Quick: 400, CI: 48}.Get(t)
		for n := 0; n < len(body); n += 1 + rng.IntN(maxStep) {
			for _, declared := range [][]byte{
				{0, 0, 0x7f, 0xff},
				{0, 0, 0xff, 0xff},
				{0xff, 0xff, 3},
				{0x80, 0x80, 2},
				{0xff, 0xff, 0xff, 0xff, 7},
			} {
				hostile = append(append(append(hostile[:0], body[:n]...), declared...), padding...)
				if checkRequestBody(req.Key(), req.GetVersion(), hostile) != nil {
					continue
				}
				got, err := measureDecodeMemory(req.Key(), req.GetVersion(), hostile)
				require.NoError(t, err)
				require.LessOrEqual(t, got, uint64(decodeMemoryBase+decodeMemoryFactor*len(hostile)+requestStructBytes),
					"%s v%d at %d", api.name, req.GetVersion(), n)
			}
		}
	})
}

func TestLayoutErrorIncludesFieldPath(t *testing.T) {
	// Fetch v4: replica ID, max wait, min bytes, max bytes (4 bytes each), isolation level, topics.
	fetch := slices.Clip(append(make([]byte, 17), 0, 0, 0, 1, 0, 1, 't'))
	for want, test := range map[string]struct {
		key, version int16
		body         []byte
	}{
		"Fetch version 4: topics[0].partitions: array length exceeds remaining bytes (9, limit 0)": {
			1, 4, append(fetch, 0, 0, 0, 9, 1, 2, 3),
		},
		"Fetch version 4: topics[0].partitions: null in non-nullable field (-1, limit 0)": {
			1, 4, append(fetch, 0xff, 0xff, 0xff, 0xff),
		},
		"Fetch version 4: replica_id: truncated field (17, limit 3)": {
			1, 4, make([]byte, 3),
		},
		"ApiVersions version 3: client_software_name: null in non-nullable field (-1, limit 0)": {
			18, 3, []byte{0, 1, 0},
		},
		"ApiVersions version 3: client_software_name: string too long (32768, limit 32767)": {
			18, 3, append([]byte{0x81, 0x80, 2}, make([]byte, 40000)...),
		},
		"ApiVersions version 3: client_software_name: unterminated or oversized varint (5, limit 5)": {
			18, 3, []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x0f},
		},
		"ApiVersions version 3: tags: length exceeds remaining bytes (9, limit 1)": {
			18, 3, []byte{1, 1, 1, 5, 9, 0},
		},
		"DescribeTopicPartitions version 0: cursor: invalid nullable struct marker (-2, limit -1)": {
			75, 0, []byte{1, 0, 0, 0, 0, 0xfe, 0},
		},
		"Fetch version 12: cluster_id: tag longer than its content (2, limit 1)": {
			1, 12, append(make([]byte, 25), 1, 1, 1, 1, 0, 2, 0, 0),
		},
		"Fetch version 12: replica_state: tag is not valid in this version (1, limit 0)": {
			1, 12, append(make([]byte, 25), 1, 1, 1, 1, 1, 2, 0, 0),
		},
		"AddOffsetsToTxn version 0: transactional_id: length exceeds remaining bytes (5, limit 1)": {
			25, 0, []byte{0, 5, 'x'},
		},
		"ConsumerGroupHeartbeat version 0: subscribed_topic_names[1]: length exceeds remaining bytes (8, limit 7)": {
			68, 0, []byte{1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 3, 1, 9, 0, 0, 0, 0, 0, 0, 0},
		},
	} {
		err := checkRequestBody(test.key, test.version, test.body)
		var lerr *LayoutError
		require.ErrorAs(t, err, &lerr)
		require.EqualError(t, err, want)
	}
}

func TestCheckRequestEnforcesElementAndMemoryLimits(t *testing.T) {
	// Metadata v0: each topic takes 3 bytes encoded and 48 bytes decoded.
	names := make([]byte, 4+3*(1<<18))
	names[1] = 4
	for i := 5; i < len(names); i += 3 {
		names[i] = 1
	}
	require.ErrorContains(t, checkRequestBody(3, 0, names), "too much memory")

	// ListPartitionReassignments v0: each partition takes 4 bytes, both encoded and decoded.
	manyPartitions := append(make([]byte, 4), 2, 2, 't', 0x82, 0x80, 0x40)
	manyPartitions = append(manyPartitions, make([]byte, 4<<20+64)...)
	require.ErrorContains(t, checkRequestBody(46, 0, manyPartitions), "too many elements")
}

func TestCheckRequestRejectsUnknownAPIOrVersion(t *testing.T) {
	for _, key := range []int16{-1, 4, 5, 6, 7, 95, 32767, -32768} {
		require.ErrorIs(t, checkRequestBody(key, 0, nil), ErrUnknownAPI)
	}
	var version *UnsupportedVersionError
	require.ErrorAs(t, checkRequestBody(0, 2, nil), &version)
	require.Equal(t, UnsupportedVersionError{Key: 0, Version: 2, Min: 3, Max: 13}, *version)
	require.ErrorAs(t, checkRequestBody(18, 6, nil), &version)
}

// Array lengths can be checked against the remaining input only if each element takes at least one
// byte.
func TestArrayElementLayoutsHavePositiveMinSize(t *testing.T) {
	var visit func(l *layout)
	visit = func(l *layout) {
		for _, fields := range [][]layoutField{l.fields, l.tags} {
			for i := range fields {
				if f := &fields[i]; f.elem != nil {
					if f.kind == kindArray {
						require.Positive(t, f.elem.minSize)
						require.Positive(t, f.memory)
					}
					visit(f.elem)
				}
			}
		}
	}
	forEachRequestVersion(func(api *requestLayouts, req kmsg.Request) {
		visit(api.layouts()[req.GetVersion()-api.min])
	})
}

func TestCheckRequestAllocatesNothing(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 5))
	for _, key := range []kmsg.Key{kmsg.Produce, kmsg.Fetch, kmsg.Metadata} {
		req := key.Request()
		req.SetVersion(req.MaxVersion())
		body := randomRequestBody(rng, req, 20)
		require.Zero(t, testing.AllocsPerRun(100, func() {
			if err := checkRequestBody(req.Key(), req.GetVersion(), body); err != nil {
				t.Fatal(err)
			}
		}))
	}
}

func FuzzCheckRequest(f *testing.F) {
	rng := rand.New(rand.NewPCG(6, 6))
	forEachRequestVersion(func(_ *requestLayouts, req kmsg.Request) {
		f.Add(req.Key(), req.GetVersion(), randomRequestBody(rng, req, 2))
	})
	f.Add(int16(18), int16(3), []byte{1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, key, version int16, body []byte) {
		err := checkRequestBody(key, version, body)
		if err != nil {
			var lerr *LayoutError
			var verr *UnsupportedVersionError
			require.True(t, errors.As(err, &lerr) || errors.As(err, &verr) || errors.Is(err, ErrUnknownAPI), "%v", err)
			return
		}
		if version > kmsg.RequestForKey(key).MaxVersion() {
			return
		}
		got, err := measureDecodeMemory(key, version, body)
		require.NoError(t, err, "accepted, but kmsg does not decode it")
		require.LessOrEqual(t, got, uint64(decodeMemoryBase+decodeMemoryFactor*len(body)+requestStructBytes))
	})
}

// kmsg parses every tag that it knows, so a tag missing from the layouts would bypass validation.
func TestLayoutsCoverAllKmsgTaggedFields(t *testing.T) {
	rng := rand.New(rand.NewPCG(8, 8))
	forEachRequestVersion(func(api *requestLayouts, req kmsg.Request) {
		if !req.IsFlexible() {
			return
		}
		body := randomRequestBody(rng, req, 1)
		for n, b := range body {
			for tag := byte(0); b == 0 && tag < 8; tag++ {
				hostile := append(append(append([]byte{}, body[:n]...), 1, tag, 2, 0xff, 0x7f), body[n+1:]...)
				if checkRequestBody(req.Key(), req.GetVersion(), hostile) == nil {
					fresh := kmsg.RequestForKey(req.Key())
					fresh.SetVersion(req.GetVersion())
					require.NoError(t, fresh.ReadFrom(hostile), "%s v%d tag %d at %d", api.name, req.GetVersion(), tag,
						n)
				}
			}
		}
	})
}

// The testdata file holds valid and corrupted bodies with the result of Apache Kafka 4.4.0's parser
// for each.
func TestCheckRequestMatchesKafkaParser(t *testing.T) {
	text, err := os.ReadFile("testdata/kafka-4.4.0-verdicts.txt")
	require.NoError(t, err)
	lines, stricter := 0, 0
	for line := range strings.Lines(string(text)) {
		var key, version int16
		var body []byte
		var verdict string
		_, err := fmt.Sscanf(line, "%d %d %x %s", &key, &version, &body, &verdict)
		require.NoError(t, err, line)
		lines++
		err = checkRequestBody(key, version, body)
		if verdict == "refused" {
			require.ErrorIs(t, err, ErrBadRequest, line)
			continue
		}
		if err != nil { // CheckRequest documents the cases in which it is stricter than Kafka.
			require.Regexp(t,
				"tag longer than its content|oversized varint|exceeds remaining|truncated field|struct marker",
				err.Error(), line)
			stricter++
		}
	}
	require.Greater(t, lines, 2000)
	require.Less(t, stricter, lines/100)
}
