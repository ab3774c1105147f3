package testapi

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"

	"minikafka/broker/internal/httpserver"
)

// packedMediaType selects the packed form of a RecordList, which the fixtures read several times faster than base64 in
// JSON objects. It is a line with a packedIndex, followed by the bytes of all fields in the order of Sizes.
const packedMediaType = "application/vnd.minikafka.records"

// packedIndex has an element for each record in its first four lists.
type packedIndex struct {
	Partitions   []int32 `json:"partitions"`
	Offsets      []int64 `json:"offsets"`
	TimestampsMs []int64 `json:"timestampsMs"`
	HeaderCounts []int   `json:"headerCounts"`
	// HeaderKeys has those of all records.
	HeaderKeys []string `json:"headerKeys"`
	// Sizes has the sizes of all keys, then of all values, and then of all header values. -1 stands for null.
	Sizes []int `json:"sizes"`
	// Decoded has the keys and values that have a schema, without their bytes, by their index in Sizes.
	Decoded map[int]Data `json:"decoded"`
}

// serveRecords is like serveQuery for an operation that returns the records of the topic that its request names.
func serveRecords[Request any](k *Kit, do func(context.Context, Request) (RecordList, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var list RecordList
		succeeded := runOperation(k, w, r, func(ctx context.Context, req Request) (err error) {
			list, err = do(ctx, req)
			return err
		})
		switch {
		case !succeeded:
		case r.Header.Get("Accept") == packedMediaType:
			writePacked(w, list.Records)
		default:
			httpserver.WriteJSON(w, http.StatusOK, list)
		}
	}
}

func writePacked(w http.ResponseWriter, records []Record) {
	count := len(records)
	index := packedIndex{
		Partitions: make([]int32, count), Offsets: make([]int64, count), TimestampsMs: make([]int64, count),
		HeaderCounts: make([]int, count), HeaderKeys: []string{}, Decoded: map[int]Data{},
	}
	fields := make([]*Data, 2*count)
	for i := range records {
		r := &records[i]
		index.Partitions[i], index.Offsets[i], index.TimestampsMs[i] = r.Partition, r.Offset, r.TimestampMs
		index.HeaderCounts[i], fields[i], fields[count+i] = len(r.Headers), r.Key, r.Value
		for _, h := range r.Headers {
			index.HeaderKeys = append(index.HeaderKeys, h.Key)
			fields = append(fields, h.Value) //nolint:makezero // The headers follow the keys and the values.
		}
	}
	index.Sizes = make([]int, len(fields))
	for i, d := range fields {
		index.Sizes[i] = len(d.bytes())
		if d == nil {
			index.Sizes[i] = -1
		} else if d.JSON != nil && i < 2*count {
			index.Decoded[i] = Data{SchemaID: d.SchemaID, JSON: d.JSON}
		}
	}
	w.Header().Set("Content-Type", packedMediaType)
	w.Header().Set("Cache-Control", "no-store")
	// A write error means that the client has disconnected.
	out := bufio.NewWriterSize(w, readBytes)
	_ = json.NewEncoder(out).Encode(index) //nolint:errchkjson // The JSON of each Data is valid.
	for _, d := range fields {
		_, _ = out.Write(d.bytes())
	}
	_ = out.Flush()
}
