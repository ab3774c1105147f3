package metadata

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// controlKey returns the key of a control record: int16 version 0, int16 type.
func controlKey(controlType int16) []byte {
	return binary.BigEndian.AppendUint16([]byte{0, 0}, uint16(controlType))
}

// fillRandom sets every field to a random non-zero value, so that a dropped field is detected.
func fillRandom(rng *rand.Rand, v reflect.Value) {
	switch v.Kind() { //nolint:exhaustive // records use no other kinds; the default case panics
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1 + rng.Int64N(100))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(1 + rng.Uint64N(100))
	case reflect.Float64:
		v.SetFloat(rng.Float64() + 1)
	case reflect.String:
		v.SetString(string(rune('a' + rng.IntN(26))))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillRandom(rng, v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1+rng.IntN(3), 3))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fillRandom(rng, v.Index(i))
		}
	case reflect.Struct:
		for i := range v.NumField() {
			fillRandom(rng, v.Field(i))
		}
	default:
		panic(v.Kind())
	}
}

// forEachRecordVersion calls f for every metadata record type and version.
func forEachRecordVersion(f func(rec Record, version int16)) (types int) {
	for key := range int16(200) {
		_, maxVersion := newRecord(key)
		for v := int16(0); v <= maxVersion; v++ {
			if rec, _ := newRecord(key); rec != nil {
				if v == 0 {
					types++
				}
				f(rec, v)
			}
		}
	}
	return types
}

func TestRecordRoundTripAllVersions(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	n := forEachRecordVersion(func(rec Record, version int16) {
		fillRandom(rng, reflect.ValueOf(rec).Elem())
		b := AppendRecord([]byte("before"), rec, version)[6:]
		got, v, err := DecodeRecord(b)
		require.NoError(t, err)
		require.Equal(t, version, v)
		require.Equal(t, rec.Key(), got.Key())
		if version == WriteVersion(rec.Key()) {
			require.Equal(t, rec, got)
		}
		require.Equal(t, b, AppendRecord(nil, got, version), "re-encoding a decoded record must give the same bytes")
	})
	require.Equal(t, 27, n, "Kafka 4.4 has 27 metadata record types")
}

func TestZeroValueRecordRoundTrip(t *testing.T) {
	forEachRecordVersion(func(rec Record, version int16) {
		b := AppendRecord(nil, rec, version)
		got, _, err := DecodeRecord(b)
		require.NoError(t, err)
		require.Equal(t, b, AppendRecord(nil, got, version))
	})
}

func TestDecodeRecordRejectsTruncatedOrTrailingBytes(t *testing.T) {
	rng := rand.New(rand.NewPCG(3, 4))
	forEachRecordVersion(func(rec Record, version int16) {
		fillRandom(rng, reflect.ValueOf(rec).Elem())
		b := AppendRecord(nil, rec, version)
		for n := range b {
			_, _, err := DecodeRecord(b[:n])
			require.ErrorIs(t, err, ErrMalformedRecord, "%T v%d truncated to %d of %d bytes", rec, version, n, len(b))
		}
		_, _, err := DecodeRecord(append(b, 0))
		require.ErrorIs(t, err, ErrMalformedRecord)
	})
}

func TestRecordEncodingMatchesKafka(t *testing.T) {
	two := int32(2)
	for want, rec := range map[string]Record{
		// metadata.version 33, from Kafka's bootstrap.checkpoint.
		"010c00" + "11" + hex.EncodeToString([]byte("metadata.version")) + "0021" +
			"00": &FeatureLevelRecord{Name: "metadata.version", FeatureLevel: 33},
		"011400" + "00": &NoOpRecord{},
		// ISR [2] and leader 2 are tagged fields 0 and 1.
		"010502" + "00000003" + "00000000000000000000000000000007" + "02" + "0005" + "0200000002" + "0104" +
			"00000002": &PartitionChangeRecord{
			PartitionID: 3, TopicID: UUID{15: 7}, ISR: []int32{2}, Leader: &two},
	} {
		require.Equal(t, want, hex.EncodeToString(AppendRecord(nil, rec, WriteVersion(rec.Key()))))
	}
}

func TestPartitionChangeDistinguishesUnchangedFromEmpty(t *testing.T) {
	leader := func(p *int32) *int32 {
		rec, _, err := DecodeRecord(AppendRecord(nil, &PartitionChangeRecord{Leader: p}, 2))
		require.NoError(t, err)
		return rec.(*PartitionChangeRecord).Leader
	}
	none, zero, noChange := int32(-1), int32(0), int32(-2)
	require.Nil(t, leader(nil))
	require.Nil(t, leader(&noChange), "Kafka omits the default")
	require.Equal(t, &none, leader(&none))
	require.Equal(t, &zero, leader(&zero))

	rec, _, err := DecodeRecord(AppendRecord(nil, &PartitionChangeRecord{ISR: []int32{}}, 2))
	require.NoError(t, err)
	require.Equal(t, []int32{}, rec.(*PartitionChangeRecord).ISR, "an empty ISR is a change")
	require.Nil(t, rec.(*PartitionChangeRecord).Replicas, "null replicas mean no change")
}

func TestUnknownTagsAreSkipped(t *testing.T) {
	b := AppendRecord(nil, &TopicRecord{Name: "t"}, 0)
	b = append(b[:len(b)-1], 1, 9, 2, 0xff, 0xff)
	rec, _, err := DecodeRecord(b)
	require.NoError(t, err)
	require.Equal(t, &TopicRecord{Name: "t"}, rec)
}

func TestUnknownRecordErrorIncludesTypeAndVersion(t *testing.T) {
	for want, b := range map[string][]byte{
		"metadata record of unknown frame version 2":   {2, 0, 0},
		"metadata record of unknown key 99, version 1": {1, 99, 1},
		"metadata record of unknown key 65536, version 0": {
			1, 0x80, 0x80, 4, 0,
		},
		"metadata record *metadata.TopicRecord (key 2) of unknown version 5, the highest known is 0": {1, 2, 5},
		"metadata record *metadata.PartitionRecord (key 3) of unknown version 256, the highest known is 2": {
			1, 3, 0x80, 2,
		},
	} {
		_, _, err := DecodeRecord(b)
		var unknown *UnknownRecordError
		require.ErrorAs(t, err, &unknown)
		require.Equal(t, want, err.Error())
	}
	require.Equal(t, int16(-1), WriteVersion(99))
}

func TestControlRecordRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(5, 6))
	for controlType := int16(2); controlType <= 6; controlType++ {
		_, maxVersion := newControl(controlType)
		for v := int16(0); v <= maxVersion; v++ {
			rec, _ := newControl(controlType)
			fillRandom(rng, reflect.ValueOf(rec).Elem())
			key, value := controlKey(controlType), AppendControl(nil, rec, v)
			got, version, err := DecodeControl(key, value)
			require.NoError(t, err)
			require.Equal(t, v, version)
			if v == maxVersion {
				require.Equal(t, rec, got)
			}
			for n := range value {
				_, _, err := DecodeControl(key, value[:n])
				require.ErrorIs(t, err, ErrMalformedRecord)
			}
			_, _, err = DecodeControl(key, AppendControl(nil, rec, maxVersion+1))
			require.ErrorIs(t, err, ErrUnknownControl)
		}
	}
	_, _, err := DecodeControl(controlKey(7), []byte{0, 0})
	require.ErrorIs(t, err, ErrUnknownControl)
	_, _, err = DecodeControl([]byte{0}, nil)
	require.ErrorIs(t, err, ErrMalformedRecord)
}

func FuzzDecodeRecord(f *testing.F) {
	rng := rand.New(rand.NewPCG(7, 8))
	forEachRecordVersion(func(rec Record, version int16) {
		fillRandom(rng, reflect.ValueOf(rec).Elem())
		f.Add(AppendRecord(nil, rec, version))
	})
	f.Add([]byte{1, 0, 4, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		rec, version, err := DecodeRecord(b)
		if err != nil {
			return
		}
		once := AppendRecord(nil, rec, version)
		again, _, err := DecodeRecord(once)
		require.NoError(t, err)
		require.Equal(t, once, AppendRecord(nil, again, version))
	})
}

// testdata holds every record type and version as Apache Kafka 4.4.0's MetadataRecordSerde wrote
// it, each with all fields set and with none.
func TestKafkaGoldenRecordsRoundTrip(t *testing.T) {
	text, err := os.ReadFile("testdata/kafka-4.4.0-records.txt")
	require.NoError(t, err)
	seen := map[[2]int16]int{}
	for line := range strings.Lines(string(text)) {
		b, err := hex.DecodeString(strings.TrimSpace(line))
		require.NoError(t, err)
		rec, version, err := DecodeRecord(b)
		require.NoError(t, err)
		require.Equal(t, b, AppendRecord(nil, rec, version))
		seen[[2]int16{rec.Key(), version}]++
	}
	forEachRecordVersion(func(rec Record, version int16) {
		require.Equal(t, 2, seen[[2]int16{rec.Key(), version}], "%T v%d", rec, version)
	})
}

func TestVersionForSelectsCompatibleRecordVersion(t *testing.T) {
	for want, rec := range []Record{
		&BrokerRegistrationChangeRecord{Fenced: -1},
		&BrokerRegistrationChangeRecord{InControlledShutdown: 1},
		&BrokerRegistrationChangeRecord{LogDirs: []UUID{{1}}},
		&BrokerRegistrationChangeRecord{CordonedLogDirs: []UUID{}},
	} {
		require.EqualValues(t, want, VersionFor(rec, 33))
	}
	for level, want := range map[int16][2]int16{
		17: {1, 3},
		22: {1, 3},
		23: {2, 3},
		29: {2, 3},
		30: {2, 4},
		33: {2, 4},
	} {
		require.EqualValues(t, want[0], VersionFor(&PartitionChangeRecord{}, level))
		require.EqualValues(t, want[0], VersionFor(&PartitionRecord{}, level))
		require.EqualValues(t, want[1], VersionFor(&RegisterBrokerRecord{}, level))
	}
}

// The test data has control record keys and values serialized by Kafka's own classes.
func TestKafkaGoldenControlRecordsRoundTrip(t *testing.T) {
	text, err := os.ReadFile("testdata/kafka-4.4.0-control.txt")
	require.NoError(t, err)
	seen := map[int16]int{}
	for line := range strings.Lines(string(text)) {
		var key, value []byte
		_, err := fmt.Sscanf(line, "%x %x", &key, &value)
		require.NoError(t, err)
		rec, version, err := DecodeControl(key, value)
		require.NoError(t, err)
		require.Equal(t, key, controlKey(rec.ControlType()))
		require.Equal(t, value, AppendControl(nil, rec, version))
		seen[rec.ControlType()]++
	}
	require.Equal(t, map[int16]int{
		ControlLeaderChange:   2,
		ControlSnapshotHeader: 1,
		ControlSnapshotFooter: 1,
		ControlKRaftVersion:   1,
		ControlKRaftVoters:    1,
	}, seen)
}
