package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"minikafka/internal/testutil/testcluster"
)

func TestCommandsReportOnlyDuplicatesThatTheyCannotRuleOut(t *testing.T) {
	t.Parallel()
	const twoDays = 48 * time.Hour
	for name, c := range map[string]struct {
		command               string
		age                   time.Duration
		forgets, isUnreadable bool
		want                  string
	}{
		"copy, forgotten":     {"copy source --as orders --yes", twoDays, true, false, `(?s); %d duplicated.*status 1`},
		"copy, remembered":    {"copy source --as orders -y", time.Minute, false, false, `^Copied 1 record[^;]*\.\n`},
		"produce, forgotten":  {"produce orders --json", twoDays, true, false, `(?s)has %d duplicate record.*status 1`},
		"produce, remembered": {"produce orders --json", time.Minute, false, false, `^$`},
		"old and unreadable":  {"produce orders --json", twoDays, false, true, `(?s)may have duplicate.*status 1`},
		"new and unreadable":  {"produce orders --json", time.Minute, false, true, `^$`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var properties []string
			if c.forgets {
				properties = []string{"producer.id.expiration.ms=1", "producer.id.expiration.check.interval.ms=10"}
			}
			b := startBroker(t, properties...)
			s, timestamp := newTestCLI(t, b.Addr), time.Now().Add(-c.age)
			s.write("source", &kgo.Record{Value: []byte("x"), Timestamp: timestamp})
			s.write("orders", kgo.StringRecord("other"))
			fault := testcluster.Fault{API: "Produce", Error: "REQUEST_TIMED_OUT", After: true, Times: 1}
			if c.forgets {
				fault.Times = 0
			}
			repair := b.InjectFault(fault)
			if c.isUnreadable {
				b.InjectFault(testcluster.Fault{API: "Fetch", Error: "TOPIC_AUTHORIZATION_FAILED"})
			}
			output := make(chan string, 1)
			go func() {
				input := fmt.Sprintf(`{"value":"x","timestamp":%d}`, timestamp.UnixMilli())
				text := s.run(input, splitWords(c.command+" -X delivery.timeout.ms=120000")...)
				output <- retryNotice.ReplaceAllString(text, "")
			}()
			if !c.forgets {
				require.Regexp(t, c.want, <-output)
				return
			}
			s.awaitOutput("consume orders -o value", "x\nx\n")
			repair()
			got := <-output
			require.Regexp(t, fmt.Sprintf(c.want, strings.Count(s.runLine("consume orders -o value"), "x")-1), got)
		})
	}
}

var retryNotice = regexp.MustCompile(`(?m)^retrying after .*\n`)
