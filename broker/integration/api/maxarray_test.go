package api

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

// maxArrayRequest describes a request in which one array has the maximum number of elements.
type maxArrayRequest struct {
	api     handlers.API
	version int16
	path    []int // field indexes that lead from the request to the array
	name    string
	same    bool // repeat one element instead of using distinct ones
	long    bool // use maximum-length strings up to and including the first element
}

// maxArrayRequests returns a request for each array of an API, in the oldest and the newest version
// that has the array, because versions identify resources differently.
func maxArrayRequests(api handlers.API) (found []maxArrayRequest) {
	eachArray(reflect.TypeOf(kmsg.RequestForKey(api.Key)).Elem(), nil, "", func(path []int, name string) {
		var in []maxArrayRequest
		for version := api.Min; version <= api.Max; version++ {
			h := maxArrayRequest{api: api, version: version, path: path, name: name, same: true}
			if h.size(2) > h.size(1) {
				in = append(in, h)
			}
		}
		if len(in) > 1 {
			in = []maxArrayRequest{in[0], in[len(in)-1]}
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
		elem := f.Type
		if elem.Kind() == reflect.Slice && elem.Elem().Kind() != reflect.Uint8 {
			found(path, name)
			elem = elem.Elem()
		}
		if elem.Kind() == reflect.Struct {
			eachArray(elem, path, name, found)
		}
	}
}

// frame returns approximately the largest request that the broker accepts, and its element count.
func (h maxArrayRequest) frame(t *testing.T, id [16]byte) ([]byte, int) {
	t.Helper()
	limit := min(int(protocol.MaxFrameBytes(h.api.Key, 0)), maxFrameBytes)
	req, array := h.request(id, h.api.MaxElements-20) // Leave 20 elements for the other arrays.
	for ; ; array.SetLen(array.Len() * 4 / 5) {
		frame := encode(req)
		_, body, err := protocol.ParseHeader(frame[4:])
		require.NoError(t, err)
		if _, err := protocol.CheckRequest(h.api.Key, h.version, body, h.api.MaxElements); err == nil &&
			len(frame) <= limit {
			return frame, array.Len()
		}
	}
}

func (h maxArrayRequest) size(count int) int {
	req, _ := h.request([16]byte{}, count)
	return len(encode(req))
}

func (h maxArrayRequest) request(id [16]byte, count int) (req kmsg.Request, array reflect.Value) {
	req = kmsg.RequestForKey(h.api.Key)
	f := filler{id: id, same: h.same, long: h.long, fields: map[reflect.Type][]reflect.StructField{}}
	f.fill(reflect.ValueOf(req).Elem(), h.path, count)
	req.SetVersion(h.version)
	return req, f.array
}

func encode(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("hostile")).AppendRequest(nil, req, 1)
}

// filler populates a request with values that pass validation and refer to existing resources.
type filler struct {
	id   [16]byte
	same bool
	long bool // cleared at the array's second element
	next int

	array reflect.Value // the array selected by the path
	// Cached because reflection dominates the run time.
	fields map[reflect.Type][]reflect.StructField
}

// fill populates a struct. The array at path gets count elements and every other array gets one.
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
		v.SetString(f.stringFor(name))
	case v.Kind() == reflect.Int32 && strings.HasPrefix(name, "Partition"):
		if !f.same {
			v.SetInt(int64(f.next % largePartitions))
		}
	case v.Kind() == reflect.Int32 && strings.Contains(name, "Timeout"):
		v.SetInt(10_000)
	case name == "Acks":
		v.SetInt(1)
	case strings.HasPrefix(v.Type().Name(), "ACL"):
		v.SetInt(3) // GROUP, LITERAL, READ or ALLOW
	case name == "ResourceType":
		v.SetInt(int64(kmsg.ConfigResourceTypeTopic))
	case v.Kind() == reflect.Pointer && v.Type().Elem().Kind() == reflect.String:
		text := f.stringFor(name)
		v.Set(reflect.ValueOf(&text))
	}
}

func (f *filler) stringFor(name string) string {
	if name == "MemberID" {
		return "" // An empty member ID joins as a new member.
	}
	if f.long {
		return strings.Repeat("n", 32_000)
	}
	if f.same || name != "Topic" && name != "Topics" && f.next%2 == 0 {
		return largeTopic
	}
	return strconv.Itoa(f.next)
}
