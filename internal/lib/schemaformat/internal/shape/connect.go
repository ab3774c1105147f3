package shape

import (
	"strings"
	"time"

	"minikafka/internal/lib/schemaformat/internal/jsontree"
	"minikafka/internal/lib/timelayout"
)

// ApplyConnectName adds the meaning of a type that Kafka Connect or Debezium has named. The name is the attribute
// connect.name in Avro, and the title in JSON Schema. json is the type's definition, or nil.
func (s *Shape) ApplyConnectName(json *jsontree.Value, attribute string) {
	name, _ := json.GetString(attribute)
	switch s.Kind { //nolint:exhaustive // The names of the other kinds add nothing to their fields.
	case IntegerKind:
		s.describeConnectInteger(name)
	case StringKind:
		allowed, _ := json.Get("connect.parameters").GetString("allowed")
		s.describeConnectString(name, allowed)
	}
}

func (s *Shape) describeConnectInteger(name string) {
	const connect, debezium = "org.apache.kafka.connect.data.", "io.debezium.time."
	unit := time.Millisecond
	if strings.HasPrefix(name, debezium+"Micro") {
		unit = time.Microsecond
	} else if strings.HasPrefix(name, debezium+"Nano") {
		unit = time.Nanosecond
	}
	switch name {
	case connect + "Date", debezium + "Date":
		s.Time = timelayout.Layout{Kind: timelayout.Date, Unit: timelayout.Day}
	case connect + "Time", debezium + "Time", debezium + "MicroTime", debezium + "NanoTime":
		s.Time = timelayout.Layout{Kind: timelayout.Clock, Unit: unit}
	case connect + "Timestamp":
		s.Time = timelayout.Layout{Kind: timelayout.Instant, Unit: unit}
	case debezium + "Timestamp", debezium + "MicroTimestamp", debezium + "NanoTimestamp":
		s.Time = timelayout.Layout{Kind: timelayout.Local, Unit: unit}
	case debezium + "Year":
		s.Narrow(1901, 2155) // The range of MySQL's YEAR.
	}
}

func (s *Shape) describeConnectString(name, allowed string) {
	switch name {
	case "io.debezium.time.ZonedTimestamp", "io.debezium.time.IsoTimestamp":
		s.Time = timelayout.ISO(timelayout.Instant, 0)
	case "io.debezium.time.ZonedTime", "io.debezium.time.IsoTime":
		s.Time = ZonedClock()
	case "io.debezium.time.IsoDate":
		s.Time = timelayout.Layout{Kind: timelayout.Date, Text: "2006-01-02Z"}
	case "io.debezium.time.Interval":
		s.Format = Duration
	case "io.debezium.data.Uuid":
		s.Format = UUID
	case "io.debezium.data.Json":
		s.Format = JSON
	case "io.debezium.data.Xml":
		s.Format = XML
	case "io.debezium.data.Enum", "io.debezium.data.EnumSet":
		if allowed == "" {
			return
		}
		s.Kind, s.Items = EnumKind, New(StringKind) // The schema's own type accepts any text.
		for symbol := range strings.SplitSeq(allowed, ",") {
			s.Values = append(s.Values, string(jsontree.AppendString(nil, symbol)))
		}
	}
}

// ZonedClock returns the layout of a time of day with its zone, as in RFC 3339.
func ZonedClock() timelayout.Layout {
	l := timelayout.ISO(timelayout.Clock, 0)
	l.Text += "Z07:00"
	return l
}
