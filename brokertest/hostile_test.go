package brokertest_test

import (
	"encoding/binary"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/handlers"
	"minikafka/protocol"
)

// hostile is a request that has one array with as many elements as are allowed.
type hostile struct {
	api     handlers.API
	version int16
	path    []int // the array: a struct's field, its element's field, …
	name    string
	same    bool // the same element again and again
	long    bool // the first element's names, and those of what it is in, are as long as names can be
}

// arraysOf are the arrays of an API's requests, each in the newest and the oldest version that has it: they name things
// differently.
func arraysOf(api handlers.API) (found []hostile) {
	eachArray(reflect.TypeOf(kmsg.RequestForKey(api.Key)).Elem(), nil, "", func(path []int, name string) {
		var in []hostile
		for version := api.Min; version <= api.Max; version++ {
			h := hostile{api: api, version: version, path: path, name: name, same: true}
			if h.size(2) > h.size(1) {
				in = append(in, h)
			}
		}
		if len(in) > 1 {
			in = []hostile{in[0], in[len(in)-1]}
		}
		found = append(found, in...)
	})
	return found
}

func eachArray(t reflect.Type, path []int, name string, found func(path []int, name string)) {
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() || f.Type == reflect.TypeFor[kmsg.Tags]() {
			continue
		}
		path, name := append(slices.Clone(path), i), strings.TrimPrefix(name+"."+f.Name, ".")
		of := f.Type
		if of.Kind() == reflect.Slice && of.Elem().Kind() != reflect.Uint8 {
			found(path, name)
			of = of.Elem()
		}
		if of.Kind() == reflect.Struct {
			eachArray(of, path, name, found)
		}
	}
}

// frame is about the largest request that is served, and the number of its elements.
func (h hostile) frame(t *testing.T, id [16]byte) ([]byte, int) {
	t.Helper()
	limit := min(int(protocol.MaxFrameBytes(h.api.Key, 0)), largestFrame)
	req, array := h.request(id, h.api.MostElements-20) // 20: elements of other arrays
	for ; ; array.SetLen(array.Len() * 4 / 5) {
		frame := encode(req)
		_, body, err := protocol.ParseHeader(frame[4:])
		require.NoError(t, err)
		if _, err := protocol.CheckRequest(h.api.Key, h.version, body, h.api.MostElements); err == nil && len(frame) <= limit {
			return frame, array.Len()
		}
	}
}

func (h hostile) size(count int) int {
	req, _ := h.request([16]byte{}, count)
	return len(encode(req))
}

func (h hostile) request(id [16]byte, count int) (req kmsg.Request, array reflect.Value) {
	req = kmsg.RequestForKey(h.api.Key)
	f := filler{id: id, same: h.same, long: h.long, fields: map[reflect.Type][]reflect.StructField{}}
	f.fill(reflect.ValueOf(req).Elem(), h.path, count)
	req.SetVersion(h.version)
	return req, f.array
}

func encode(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("hostile")).AppendRequest(nil, req, 1)
}

// filler gives fields values with which a request reaches what it asks for.
type filler struct {
	id   [16]byte
	same bool
	long bool // until the array's second element
	next int

	array  reflect.Value                          // the one at the path
	fields map[reflect.Type][]reflect.StructField // asking for them takes longer than all else
}

// fill sets a struct's fields: the array at path has count elements, every other one has one.
func (f *filler) fill(v reflect.Value, path []int, count int) {
	if d, ok := v.Addr().Interface().(interface{ Default() }); ok {
		d.Default()
	}
	fields, known := f.fields[v.Type()]
	if !known {
		fields = slices.Collect(v.Type().Fields())
		f.fields[v.Type()] = fields
	}
	for i := range fields {
		field := &fields[i]
		if !field.IsExported() || field.Type == reflect.TypeFor[kmsg.Tags]() {
			continue
		}
		if v.Field(i).Kind() == reflect.Slice && field.Type.Elem().Kind() != reflect.Uint8 {
			n, rest := 1, []int(nil)
			if len(path) > 0 && path[0] == i {
				if rest = path[1:]; len(rest) == 0 {
					n, f.array = count, v.Field(i)
				}
			}
			list := reflect.MakeSlice(field.Type, n, n)
			for j := range n {
				if f.same && j > 0 {
					list.Index(j).Set(list.Index(0))
					continue
				}
				f.next++
				f.long = f.long && j == 0
				f.set(list.Index(j), field.Name, rest, count)
			}
			v.Field(i).Set(list)
			continue
		}
		f.set(v.Field(i), field.Name, nil, count)
	}
}

func (f *filler) set(v reflect.Value, name string, path []int, count int) {
	switch {
	case v.Kind() == reflect.Struct:
		f.fill(v, path, count)
	case v.Type() == reflect.TypeFor[[16]byte]():
		id := f.id
		if !f.same {
			binary.BigEndian.PutUint32(id[:], uint32(f.next))
		}
		v.Set(reflect.ValueOf(id))
	case v.Kind() == reflect.String:
		v.SetString(f.text(name))
	case v.Kind() == reflect.Int32 && strings.HasPrefix(name, "Partition"):
		if !f.same {
			v.SetInt(int64(f.next % largePartitions))
		}
	case v.Kind() == reflect.Int32 && strings.Contains(name, "Timeout"):
		v.SetInt(10_000)
	case name == "Acks":
		v.SetInt(1)
	case strings.HasPrefix(v.Type().Name(), "ACL"):
		v.SetInt(3) // groups, literal, READ, ALLOW
	case name == "ResourceType":
		v.SetInt(int64(kmsg.ConfigResourceTypeTopic))
	case v.Kind() == reflect.Pointer && v.Type().Elem().Kind() == reflect.String:
		text := f.text(name)
		v.Set(reflect.ValueOf(&text))
	}
}

func (f *filler) text(name string) string {
	if name == "MemberID" {
		return "" // joins
	}
	if f.long {
		return strings.Repeat("n", 32_000)
	}
	if f.same || name != "Topic" && name != "Topics" && f.next%2 == 0 {
		return largeTopic
	}
	return strconv.Itoa(f.next)
}
