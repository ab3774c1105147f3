package cli

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestCopyStopsIfFieldOfMaskedObjectIsReadableElsewhere(t *testing.T) {
	t.Parallel()
	s := startBrokerAndCLI(t)
	write := func(topic, first, last string) {
		var records []*kgo.Record
		for _, value := range append(slices.Repeat([]string{first}, 2*firstCheckedOffsets), last) {
			records = append(records, kgo.StringRecord(value))
		}
		s.write(topic, records...)
	}
	// No record has both fields, and the readable one comes first.
	write("changes", `{"before":{"email":"a@shop.test"},"after":null}`, `{"after":{"email":"b@shop.test"},"op":"c"}`)
	for _, mask := range []string{"after", ".after", "after.*"} {
		assert.Equal(t, "--mask "+mask+" leaves a field of the same name readable in before.email\n"+
			"To mask it too, add --mask email; to copy it as it is, add --keep before.email\n"+
			"Nothing was changed\nstatus 1\n", s.runLine("copy changes --as refused --mask "+mask))
	}
	assert.NotContains(t, s.runLine("topic list"), "refused")
	for i, masks := range []string{"after.*,email", "after,before", "after --keep before", "after --keep after.email"} {
		assert.Regexp(t, `^Copied 201 records`, s.runLine(fmt.Sprintf("copy changes --as c%d --mask %s", i, masks)))
	}

	write("mixed", `{"to":"text","from":{"city":"Bonn"}}`, `{"to":{"city":"Kiel"}}`)
	assert.Regexp(t, `(?s)readable in from.city\n.*status 1`, s.runLine("copy mixed --as m1 --mask to"))
	write("harmless", `{"to":"text","from":{"name":"Bonn"}}`, `{"to":{"city":"Kiel"}}`)
	s.write("harmless", kgo.StringRecord(`{"to":"last"}`))
	assert.Regexp(t, `^Copied 202 records`, s.runLine("copy harmless --as m2 --mask to"))

	const row = `{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1,"i":1,"j":1,"k":1,"l":1}`
	s.write("wide", kgo.StringRecord(`{"a":1,"before":`+row+`,"after":`+row+`}`))
	assert.Contains(t, s.runLine("copy wide --as w --mask after.*"),
		"readable in a,before.*\nTo mask it too, add --mask 'a,before.*';")
	assert.Regexp(t, `^Copied 1 record`, s.runLine("copy wide --as w --mask after.*,a,before.*"))
}
