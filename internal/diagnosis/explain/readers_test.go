package explain

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"minikafka/internal/diagnosis/activity"
)

//go:generate go test -count=1 -vet=off -run AreCurrent . -update

var update = flag.Bool("update", false, "rewrite the examples in docs/reference/findings.md")

// The stages of one consumer, and the ends of a script.
const (
	written  = "0 p produced t-0 0..5;"
	assigned = written + "1 c owns t-0;"
	received = assigned + "1 c starts t-0 0 from=earliest; 2 c fetched t-0 0..5; 2 c waiting t-0 5;"
	finished = received + "3 c committed t-0 5;"
	soon     = "10 - exists;"
	late     = "60 - exists;"
	shared   = written + "1 c owns t-0 type=share;"

	restarted = assigned + "1 c starts t-0 5 from=latest; 2 c waiting t-0 5; 3 c left; 3 c closes;" +
		"4 p produced t-0 5..8; 5 c#2 owns t-0; 5 c#2 starts t-0 8 from=latest; 6 c#2 waiting t-0 8;"
	// A reader without commits that gets two further records.
	following = received + "30 p produced t-0 5..6; 30 c fetched t-0 5..6; 58 p produced t-0 6..7;" +
		"58 c fetched t-0 6..7;"
	discarding = shared + "2 c fetched t-0 0..5 group=g; 3 c acknowledged t-0 5;" +
		"3 - discarded t-0 0..5 group=g cause=deliveryLimit;"
	twoBacklogs  = "0 p produced t-0 0..5; 0 p produced t-1 0..5; 1 c owns t-0 t-1; 2 c committed t-1 1;"
	oneAtATime   = twoBacklogs + "2 c fetched t-0 0..5;"
	handover     = received + "3 c left; 3 c closes; 4 c#2 owns t-0;"
	busyProducer = "0 p produced t-0 0..1 txn=x; 0 p committedTransaction txn=x; 0 - marker t-0 1; 1 c owns t-0;" +
		"1 c committed t-0 2; 2 p produced t-0 2..3 txn=x; 2 - opens t-0 2; 2 c waiting t-0 2 isolation=committed;"
)

// stateCase is a script, the states of its readers, and text that their lines must have or, after "!", lack.
type stateCase struct{ name, script, states, text string }

var stateCases = []stateCase{
	{"finished", finished + late, "g caught up", "fetched 5 records|!Perhaps|!without being"},
	{"before the first commit", received + soon, "g reading", "5 records wait; it has not committed"},
	{"hung before the first commit", received + "59 c waiting t-0 5;" + late, "g not moving",
		"5 records wait from offset 0, the oldest for at least 58 s; it has not committed|never commits"},
	{"library that fetches ahead, without commits", following + late, "g unknown",
		"up to 7 records wait; it has committed nothing for at least 58 s|fetched 7 records|is normal if|stuck"},
	{"library that fetches ahead, with an idle partition", following + "0 p produced t-1 0..1; 1 c assigned t-0 t-1;" +
		"2 c fetched t-1 0..1; 59 c waiting t-1 1;" + late, "g unknown", "!not moving"},
	{"library whose buffer is full", following + "100 - exists", "g not moving", "7 records wait"},
	{"Java without commits", by("java", received+"59 c waiting t-0 5;") + late, "g caught up", "has not committed"},
	{"Java that hangs before the first commit", by("java", received) + "37 - exists", "g not moving", ""},
	{"Java that reads from the start at each restart", by("java", written+
		repeat(3, "{i}00 c#{i} owns t-0; {i}00 c#{i} fetched t-0 0..5; {i}10 c#{i} waiting t-0 5")+
		repeat(2, "{i}90 c#{i} left; {i}90 c#{i} closes")), "g reading", "! times over|!erhaps"},
	{"franz-go without commits", by("kgo", following) + late, "g caught up", "has not committed"},
	{"franz-go that hangs before the first commit", by("kgo", received+"59 c waiting t-0 5;") + late,
		"g not moving", ""},
	{"member whose fetches have no group", assigned + "2 w fetched t-0 0..5; 3 w closes;" + late, "g not moving",
		"!has not been sent|!callback|!received nothing"},
	{"member that never fetches", assigned + soon, "g behind", "it has not been sent them"},
	{"batch that outlasts the session", written + repeat(3, "{i}0 c#{i} owns t-0; {i}1 c#{i} fetched t-0 0..5") +
		repeat(2, "{i}9 c#{i} left cause=sessionTimeout") + "950 c#3 fetched t-0 0..5", "g not moving",
		"takes longer than max.poll.interval.ms"},
	{"aborts by rival producers", "0 p produced t-0 0..5 txn=x; 1 - aborts t-0 0..5;" +
		"1 q abortedTransaction txn=x cause=replaced", "", "5 of its records are aborted"},
	{"no commit in one partition", twoBacklogs + "2 c fetched t-0 0..5; 3 c committed t-1 5;" + late, "g not moving",
		"from offset 0 of partition 0"},
	{"replay that has just begun", finished + "4 c left; 4 c closes; 5 adminclient-1 committed t-0 0; 6 d owns t-0;" +
		"7 d fetched t-0 0..2", "g reading", "5 records wait;|!for a commit"},
	{"third replay", written + repeat(3, "{i}00 adminclient-1 committed t-0 0; {i}01 c#{i} owns t-0;"+
		"{i}02 c#{i} fetched t-0 0..5") +
		repeat(2, "{i}03 c#{i} committed t-0 5; {i}04 c#{i} left; {i}04 c#{i} closes"),
		"g reading", "! times over|!erhaps"},
	{"last subscriber of a topic has left", "0 d owns u-0;" + finished + "4 c left; 4 c closes; 4 - exists u-0;" +
		"5 p produced t-0 5..6", "g no reader, g caught up", "no member subscribes to it"},
	{"start of sarama at the end", by("sarama", assigned+"1 c starts t-0 5 from=latest; 2 c waiting t-0 5"),
		"g caught up", "Consumer.Offsets.Initial|!auto.offset.reset"},
	{"kafka-go that reads aborted records", by("app@h(github.com/segmentio/kafka-go)", received) +
		"3 - aborts t-0 0..5", "g reading", "use another library|!isolation.level"},
	{"rebalance of franz-go", by("kgo", finished+"4 d joins t; 4 c blocks"), "g no reader",
		"kgo.RebalanceTimeout|!max.poll"},
	{"hung on a record that librdkafka has committed",
		finished + "30 p produced t-0 5..6; 30 c fetched t-0 5..6;" + late,
		"g behind", "1 record waits from offset 5; its offset last advanced at least 57 s ago|!erhaps"},
	{"share group that gets an old record again after a restart", shared + "2 - committed t-0 0; 3 - restarts;" +
		"4 p produced t-0 5..7; 5 c fetched t-0 0..1 group=g; 6 c fetched t-0 5..7 group=g; 7 c acknowledged t-0 7",
		"g caught up", "!skipped"},
	{"driver that commits for workers", assigned + "1 c waiting t-0 0; 2 w fetched t-0 0..5; 3 c committed t-0 5;" +
		"3 c waiting t-0 5", "g caught up, w caught up", "!skipped|!jumped over|!received nothing"},
	{"driver of Spark", assigned + "1 c fetched t-0 0..1; 2 spark-executor-g fetched t-0 0..5;" +
		"2 spark-executor-g closes; 3 c committed t-0 5; 4 c left; 4 c closes", "g no reader", "!skipped"},
	{"gap that our own command has read", assigned + "1 c committed t-0 0; 3 c committed t-0 5;" +
		"4 minikafka fetched t-0 0..5", "g has gaps", "skipped offsets 0-4"},
	{"two groups with one client ID that connect again", "0 p produced t-0 0..9; 0 - committed t-0 7 group=h;" +
		"1 c owns t-0; 1 c starts t-0 0 from=earliest; 2 c fetched t-0 0..2; 3 c#2 owns t-0 group=h;" +
		"3 c#2 starts t-0 7 group=h; 4 c#2 fetched t-0 7..8; 5 c closes; 5 c left; 5 c#2 closes; 5 c#2 left group=h;" +
		"5 c#5 owns t-0; 5 c#6 owns t-0 group=h; 6 c#3 fetched t-0 8..9; 7 c#4 fetched t-0 2..4",
		"g reading, h reading", "fetched 4 records|!jumped over"},
	{"new partition", "1 c owns t-0; 20 p produced t-1 0..3; 50 c assigned t-0 t-1; 50 c starts t-1 3 from=latest;" +
		"51 c waiting t-1 3", "g has gaps", "skipped offsets 0-2 of partition 1|got the partition late|=earliest"},
	{"record between the assignment and the start", "1 c owns t-0; 2 p produced t-1 0..3; 5 c assigned t-0 t-1;" +
		"5 c starts t-1 3 from=latest; 6 c waiting t-1 3", "g caught up", "started at the end"},
	{"records that were deleted before the start", assigned + "1 - trims t-0 5; 2 c waiting t-0 5", "g caught up",
		"all have been deleted|received nothing"},
	{"two consumers that assign one partition", written + "1 c fetched t-0 0..5; 1 d fetched t-0 0..5;" +
		"2 c committed t-0 5; 2 d committed t-0 5; 3 c waiting t-0 5; 3 d waiting t-0 5", "g caught up",
		"5 of them more than once"},
	{"one paused partition", finished + "3 c assigned t-0 t-1; 5 p produced t-0 5..6; 59 c waiting t-1 0;" + late,
		"g not moving", "has paused"},
	{"seek at each assignment", finished + repeat(2, "{i}0 c assigned t-0; {i}1 c fetched t-0 0..5"), "g caught up",
		"offset 0 was sent at least 3 times|5 of them more than once|seeks back"},
	{"static member with another subscription", finished + "4 c left cause=replaced; 4 d joins u; 4 d assigned t-0;" +
		"5 p produced u-0 0..1", "g caught up, g no reader", "not assigned to any member|!erhaps"},
	{"hung with a commit in one partition", twoBacklogs + "2 c fetched t-0 0..5; 2 c fetched t-1 0..5;" + late,
		"g not moving", "9 records wait"},
	{"table reader", received + "0 - compacts t-0; 59 c waiting t-0 5;" + late, "g caught up", "has not committed"},
	{"table reader that has hung", received + "0 - compacts t-0;" + late, "g not moving", "5 records wait"},
	{"restart without a commit", restarted, "g has gaps",
		"skipped offsets 5-7: it had no committed offset, and started at the end again|=earliest|!wait"},
	{"gap that was read later", restarted + "7 c#2 fetched t-0 5..8; 8 c#2 committed t-0 8", "g caught up", "!skipped"},
	{"gap in a forgotten history", restarted + "7 c#2 committed t-0 8; 8 - restarts; 9 c#2 waiting t-0 8",
		"g caught up",
		"!skipped|!received nothing"},
	{"topic recreated under a consumer", finished + "4 - deletes t; 5 p produced t-0 0..8; 6 c fetched t-0 5..8;" +
		"7 c committed t-0 8", "g has gaps", "skipped offsets 0-4|deleted and created again"},
	{"commit beyond the deliveries", assigned + "2 c fetched t-0 0..2; 3 c committed t-0 4; 4 c left; 4 c closes",
		"g no reader", "skipped offsets 2-3|an offset beyond them was committed"},
	{"reset by an administrator", finished + "4 c left; 4 c closes; 5 p produced t-0 5..9;" +
		"6 minikafka-console committed t-0 8", "g no reader",
		"1 record waits|!erhaps|!skipped"},
	{"two resets to one offset", finished + "4 c left; 4 c closes; 5 p produced t-0 5..9;" +
		"6 adminclient-1 committed t-0 7; 7 d owns t-0; 7 d starts t-0 7; 8 d fetched t-0 7..9; 9 d left; 9 d closes;" +
		"10 adminclient-1 committed t-0 7", "g no reader", "!skipped"},
	{"stuck at an aborted record", received + "3 - aborts t-0 0..3;" + late, "g not moving",
		"--offset 0 -n 1 --isolation-level read_uncommitted"},
	{"seek", assigned + "2 c fetched t-0 0..1; 3 c fetched t-0 3..5; 4 c committed t-0 5", "g caught up",
		"fetched 3 records|!skipped"},
	{"commit in an aborted transaction", received + "3 c committed t-0 2;" +
		"50 c committed t-0 5 txn=x pending=y; 51 c abortedTransaction txn=x cause=request;" + late,
		"g not moving", ""},
	{"evicted", received + "3 c committed t-0 2; 303 c left; 400 - exists", "g no reader",
		"has not returned within max.poll.interval.ms"},
	{"unsubscribed", finished + "4 c left reason=the+consumer+unsubscribed+from+all+topics; 5 p produced t-0 5..6;" +
		late, "g no reader", "!erhaps"},
	{"ended with a commit in one partition", finished + "0 p produced t-1 0..5; 4 c left; 4 c closes", "g no reader",
		"up to 5 records wait|!nothing waits"},
	{"share group that discards", discarding, "g has gaps", "discarded offsets 0-4 at the delivery limit"},
	{"share group that has discarded", discarding + "9 c left", "g no reader", "discarded offsets 0-4"},
	{"share group that rejects", strings.Replace(discarding, "deliveryLimit", "rejected", 1), "g caught up",
		"!discarded"},
	{"share group with one redelivery", shared + "2 c fetched t-0 0..5 group=g; 3 c fetched t-0 0..1 group=g;" +
		"4 c acknowledged t-0 5", "g caught up", "fetched 5 records, 1 of them more than once"},
	{"share group that reads aborted records", shared + "1 - aborts t-0 0..3; 2 c fetched t-0 0..5 group=g;" +
		"4 c acknowledged t-0 5", "g caught up", "was sent 3 aborted records; fetched 5 records|share.isolation.level"},
	{"commits every 30 s", received + "3 c committed t-0 2; 33 c committed t-0 4;" + late, "g reading",
		"1 record waits for a commit|!Perhaps"},
	{"new record after a long pause", finished + "55 p produced t-0 5..6;" + late, "g reading",
		"1 record waits"},
	{"stuck handler", received + "3 c committed t-0 2;" + late, "g not moving",
		"3 records wait from offset 2, the oldest for at least 57 s|cannot decode|--offset 1 -n 2"},
	{"unchanged commits are no progress", received + "3 c committed t-0 2; 50 c committed t-0 2;" + late,
		"g not moving", "for at least 57 s"},
	{"commit of the last offset", received + "3 c committed t-0 4;" + late, "g not moving", "instead of the next"},
	{"paused", finished + "5 p produced t-0 5..6;" + late, "g not moving",
		"1 record waits from offset 5, for at least 55 s|has paused|!minikafka consume"},
	{"never polls", assigned + late, "g not moving", "up to 5 records wait|does not poll"},
	{"new owner", received + "3 c committed t-0 2; 50 c left; 50 d owns t-0; 55 - exists", "g reading",
		"!for a commit"},
	{"new owner that stops at the same record", received + "3 c committed t-0 2; 50 c left; 50 d owns t-0;" + late,
		"g behind", "its offset last advanced at least 57 s ago"},
	{"same assignment again", received + "3 c committed t-0 2; 50 c assigned t-0;" + late, "g not moving", ""},
	{"retry loop", received + "3 c committed t-0 2;" + repeat(5, "{i}5 c fetched t-0 2..5") + late, "g not moving",
		"offset 2 was sent at least 6 times|fails or hangs on it"},
	{"retry loop without a commit", received + repeat(5, "{i}5 c fetched t-0 0..5; {i}6 c waiting t-0 5") + late,
		"g not moving", "offset 0 was sent at least 6 times"},
	{"retry loop behind the commit", received + "3 c committed t-0 1;" + repeat(5, "{i}5 c fetched t-0 0..5") + late,
		"g not moving", "offset 0 was sent at least 6 times"},
	{"new fetch for each record", received + "3 c committed t-0 1; 15 c fetched t-0 1..5; 16 c committed t-0 2;" +
		"35 c fetched t-0 2..5; 36 c committed t-0 3; 55 c fetched t-0 3..5; 56 c committed t-0 4;" + late,
		"g reading", "!times|!Check that record"},
	{"retries that have succeeded", received + repeat(3, "{i}5 c fetched t-0 0..5") + "36 c committed t-0 5",
		"g caught up", "!times"},
	{"crash loop", finished + "4 p produced t-0 5..6; 4 c left; 4 c closes;" +
		repeat(3,
			"{i}0 c#{i} owns t-0; {i}0 c#{i} starts t-0 5; {i}1 c#{i} fetched t-0 5..6; {i}2 c#{i} left; "+
				"{i}2 c#{i} closes"),
		"g no reader", "offset 5 was sent at least 3 times|restarts before it commits|!ended or crashed"},
	{"table reader that restarts", written + "0 - compacts t-0;" +
		repeat(5, "{i}0 c#{i} owns t-0; {i}1 c#{i} fetched t-0 0..5; {i}1 c#{i} waiting t-0 5") +
		repeat(4, "{i}9 c#{i} left; {i}9 c#{i} closes"), "g caught up", "has not committed"},
	{"start at the end", assigned + "1 c starts t-0 5 from=latest; 2 c waiting t-0 5", "g caught up",
		"received nothing; started at the end, after 5 records|auto.offset.reset=earliest and a new group.id"},
	{"start at the end, then records", assigned +
		"1 c starts t-0 5 from=latest; 2 c waiting t-0 5; 3 p produced t-0 5..6; 3 c fetched t-0 5..6; " +
		"4 c waiting t-0 6", "g reading", "fetched 1 record; started at the end|!To read them"},
	{"restart at the commit", finished +
		"4 c left; 4 c closes; 5 c#2 owns t-0; 5 c#2 starts t-0 5; 6 c#2 waiting t-0 5", "g caught up",
		"resumed at its committed offsets|!started at the end"},
	{"empty topic", "0 p produced invoice-0 0..5; 1 c owns invoices-0; 2 c waiting invoices-0 0", "g caught up",
		"invoices: empty|writes to invoice.|nobody reads it"},
	{"empty retry topic", written +
		"1 c owns t-0 retries-0; 2 c fetched t-0 0..5; 2 c waiting retries-0 0; 3 c committed t-0 5",
		"g caught up, g caught up", "!Perhaps"},
	{"empty dead-letter topic", "1 c owns orders.DLT-0; 2 c waiting orders.DLT-0 0", "g caught up", "!Perhaps"},
	{"records that were read and deleted", finished + "4 - trims t-0 5", "g caught up", "!received nothing|!Perhaps"},
	{"internal topic", "0 c owns __consumer_offsets-0", "", ""},
	{"tools that ask for missing names",
		"1 adminclient-1 foundCoordinator group=g; 1 adminclient-1 rejected t api=Metadata error=UNKNOWN_TOPIC_OR_PARTITION",
		"", ""},
	{"empty partition without an owner", assigned + "2 c committed t-0 1; 3 - exists t-1", "g no reader",
		"!nothing waits"},
	{"wrong partition", written + "2 c waiting t-1 0", "c caught up",
		"reads 1 of 2 partitions; the rest of the topic has 5 records|!Perhaps"},
	{"share group with a gap at an unknown offset", shared + "3 c acknowledged t-0 5 start=0 finished=4;" +
		"4 - restarts;" + late,
		"g not moving", "1 record waits,|!offset"},
	{"missing topic", "0 p produced orders-0 0..1; 1 c joins ordres", "g no topic",
		"Perhaps it means orders|!topic create"},
	{"missing topic before the join",
		"1 c foundCoordinator group=g; 1 c rejected t api=Metadata error=UNKNOWN_TOPIC_OR_PARTITION", "c no topic",
		"asked for it"},
	{"deleted topic", finished + "5 - deletes t", "g no topic", ""},
	{"pattern", "1 c joins", "g no topic",
		"the whole name|metadata|!given it no topic|!5 minutes"},
	{"internal topic of Streams",
		"0 - exists t-2 u-0; 1 g-1-StreamThread-1 joins t u g-x-repartition; 2 g-1-StreamThread-1 left",
		"g no topic, g no reader, g no reader",
		"different partition counts|creates this topic itself|!misspelled"},
	{"healthy internal topic", finished +
		"1 g-1-StreamThread-1 owns g-x-repartition-0; 2 p produced g-x-changelog-0 0..1; 2 c left; 3 c committed t-0 5",
		"g no reader", "!changelog|!repartition:"},
	{"ended", finished + "3 c assigned t-0 t-1; 3 c waiting t-1 0; 4 c left; 4 c closes", "g no reader",
		"no members; nothing waits|!Perhaps"},
	{"ended with a backlog", finished + "4 c left; 4 c closes; 5 p produced t-0 5..7", "g no reader",
		"2 records wait|!erhaps"},
	{"closed during the join", written + "1 c joins t; 2 c left", "g no reader", "ended before any fetch"},
	{"killed", finished + "4 c closes", "g no reader",
		"c on h disconnected without leaving; the group waits for up to 39 s|remove-member g --disconnected"},
	{"rebalance", finished + "4 d joins t; 4 c blocks", "g no reader", "a rebalance waits for c on h"},
	{"topic newer than the join", "0 c joins t; 1 p produced t-0 0..2", "g no reader",
		"not assigned to any member|last rebalance|restart a consumer|!5 minutes|!different topics"},
	{"different subscriptions", finished + "1 d joins u; 2 p produced u-0 0..1", "g caught up, g no reader",
		"subscribe to different topics|!topic alter"},
	{"owner with another subscription", written + "0 d joins u; 1 c joins t; 2 d assigned t-0;" + late,
		"g not moving, g no topic", "owner subscribes to other topics|its own group.id"},
	{"all records in one partition", "0 p produced t-0 0..10; 1 c owns t-0; 1 d owns t-1", "g reading",
		"only partition 0 of its 2 has records"},
	{"few records in one partition", "0 p produced t-0 0..9; 1 c owns t-0 t-1", "g reading",
		"!only partition|!members"},
	{"successor of a dead member", finished + "4 c closes; 5 d joins t; 5 c blocks", "g no reader", "!divided"},
	{"rebalance before the commit", received + "3 c assigned; 3 d owns t-0; 4 d fetched t-0 2..5; 5 d committed t-0 5",
		"g caught up", "fetched 5 records, 3 of them more than once"},
	{"repetition before joining", written + "1 c#2 fetched t-0 0..5; 1 c#2 committed t-0 2; 1 c#2 closes;" +
		"2 c owns t-0; 3 c fetched t-0 0..5; 4 c fetched t-0 4..5; 5 c committed t-0 5",
		"g caught up", "fetched 5 records, at least 1 of them more than once"},
	{"fetch before joining", written + "1 c#2 fetched t-0 0..2; 1 c#2 closes;" +
		"2 c owns t-0; 3 c fetched t-0 2..5; 5 c committed t-0 5", "g caught up", "fetched at least 3 records"},
	{"exit after a fetch", assigned + "2 c fetched t-0 0..5; 2 c left; 2 c closes", "g no reader",
		"5 records wait|!erhaps"},
	{"poll interval of librdkafka",
		written + repeat(5, "{i}0 c#{i} owns t-0; {i}1 c#{i} fetched t-0 0..5; {i}9 c#{i} left"),
		"g not moving", "takes longer than max.poll.interval.ms"},
	{"stuck in several partitions",
		"0 p produced t-0 0..5; 0 p produced t-1 0..5; 1 c owns t-0 t-1; 1 c fetched t-0 0..5; " +
			"2 c committed t-0 4; 2 c committed t-1 4;" + late,
		"g not moving", "2 records wait, the oldest|instead of the next"},
	{"idle member", finished + "1 d joins t", "g caught up", "1 of 2 members has no partition"},
	{"one stuck partition",
		"0 p produced t-0 0..5; 0 p produced t-1 0..5; 1 c owns t-0 t-1; 2 c fetched t-0 0..5; " +
			"2 c fetched t-1 0..5; 3 c committed t-0 5; 3 c committed t-1 1;" +
			late, "g not moving", "4 records wait from offset 1 of partition 1"},
	{"marker", finished + "4 - marker t-0 5;" + late, "g caught up", "!wait"},
	{"aborted records", assigned +
		"1 - aborts t-0 0..5; 1 - marker t-0 5; 2 c fetched t-0 0..6 isolation=committed; 2 c committed t-0 0;" + late,
		"g caught up", "received nothing|!was sent 5"},
	{"reads aborted records", received + "3 - aborts t-0 0..5; 3 - marker t-0 5", "g reading",
		"5 of its records are aborted|was sent 5 aborted records|read_committed"},
	{"open transaction",
		"0 p produced t-0 0..5 txn=x; 0 - opens t-0 0; 1 c owns t-0; 2 c waiting t-0 0 isolation=committed;" + late,
		"g held back", "transaction x of p has been open at offset 0 for 60 s"},
	{"busy transactional producer", busyProducer + soon, "g reading",
		"has been open at offset 2 for 8 s|!receives nothing|!its lag"},
	{"open transaction without a reader", busyProducer + "3 c left; 3 c closes", "g no reader",
		"!nothing waits|!its lag"},
	{"transactional producer that stops", busyProducer + late, "g held back", "for 58 s|receives nothing|times out"},
	{"end of a long transaction",
		"0 p produced t-0 0..5 txn=x; 1 c owns t-0; 1 c committed t-0 0; 58 - marker t-0 5; " +
			"58 c fetched t-0 0..6 isolation=committed;" + late, "g reading", ""},
	{"assigns and commits", written + "1 c fetched t-0 0..5; 2 c committed t-0 3; 2 - exists t-1;" + soon, "g reading",
		"assigns its partitions itself|!no members"},
	{"assigns and resumes", written + "0 - committed t-0 3; 1 c starts t-0 3; 1 c fetched t-0 3..5;" + late,
		"g not moving", "!no members"},
	{"assigned, and has ended", written + "1 c fetched t-0 0..5; 2 c committed t-0 3; 3 c closes", "g no reader",
		"no members"},
	{"offsets set by a tool", written + "1 tool committed t-0 3;" + late, "g no reader",
		"no members|!reset"},
	{"reset into a range that it had sought past", assigned + "2 c fetched t-0 0..1; 3 c fetched t-0 4..5; 4 c left;" +
		"4 c closes; 5 adminclient-1 committed t-0 3", "g no reader", "!never sent"},
	{"no group", written + "50 c fetched t-0 0..2;" + late, "c reading", "no known group|!Perhaps"},
	{"no group, and has ended", written + "1 c fetched t-0 0..5; 2 c closes", "", "!nobody reads it"},
	{"no group, and fetches only another topic",
		"0 c waiting t-0 0; 1 p produced t-0 0..5; 59 c waiting u-0 0;" + late, "c caught up", "!wait"},
	{"our own consume command", written + "1 minikafka fetched t-0 0..5; 2 minikafka waiting t-0 5", "", ""},
	{"kcat beside a member", finished + repeat(3, "{i}0 c#{i} fetched t-0 0..5") + "31 c#3 waiting t-0 5",
		"c caught up, g caught up", "!times"},
	{"two groups with one client ID", finished +
		"4 c#2 owns t-0 group=h; 5 c#2 fetched t-0 0..5; 5 c#2 waiting t-0 5;" + late, "h not moving, g caught up",
		"has not committed|!client.id"},
	{"tie", assigned + "1 c#2 owns t-0 group=h; 2 c waiting t-0 5; 2 c#2 fetched t-0 0..1; 3 c committed t-0 5;" + late,
		"h unknown, g caught up",
		"consumers of 2 groups are named c; give each its own client.id|!received|!fetched"},
	{"tie that agrees", assigned + "1 c#2 owns t-0 group=h; 2 c waiting t-0 5; 2 c#2 waiting t-0 5;" + late,
		"g caught up, h caught up", "received nothing|!client.id"},
	{"tie that commits resolve", assigned +
		"0 - committed t-0 2; 0 - committed t-0 5 group=h; 1 c#2 owns t-0 group=h; 1 c starts t-0 2; " +
		"1 c#2 starts t-0 5 group=h; 2 c fetched t-0 2..5; 2 c#2 waiting t-0 5;" +
		late, "g not moving, h caught up", "!client.id"},
	{"just after a restart", received + "3 c committed t-0 2; 50 - restarts;" + late, "g behind",
		"3 records wait from offset 2; it has not advanced in the last 10 s"},
	{"long after a restart", received + "3 c committed t-0 2; 10 - restarts; 11 c waiting t-0 5;" + late,
		"g not moving", "the oldest for at least 50 s|!has not been sent|!skipped"},
	{"caught up after a restart", finished + "10 - restarts; 11 c waiting t-0 5;" + late, "g caught up",
		"nothing waits|!received nothing|!unknown"},
	{"share group at the end", shared + "1 - committed t-0 5", "g caught up", "share.auto.offset.reset"},
	{"share group that acknowledges", shared + "2 c fetched t-0 0..5 group=g; 40 c acknowledged t-0 2;" + late,
		"g reading", "3 records wait"},
	{"idle share group", shared + "2 c fetched t-0 0..5 group=g; 3 c acknowledged t-0 5 start=3 finished=3..5;" + late,
		"g caught up", "!wait"},
	{"share group after a pause", shared +
		"2 c fetched t-0 0..5 group=g; 3 c acknowledged t-0 5 start=3 finished=3..5; 59 p produced t-0 5..6;" + late,
		"g reading", "1 record waits"},
	{"share group with a gap", shared + "2 c fetched t-0 0..5 group=g; 3 c acknowledged t-0 5 start=1 finished=2..5;" +
		late,
		"g not moving", "1 record waits from offset 1"},
	{"share group whose gap was deleted", shared +
		"2 c fetched t-0 0..5 group=g; 3 c acknowledged t-0 5 start=1 finished=4..5; 4 - trims t-0 4;" + late,
		"g caught up", "!wait"},
	{"share group that does not", shared + "2 c fetched t-0 0..5 group=g; 3 c acknowledged t-0 2;" + late,
		"g not moving", "does not acknowledge|!commit"},
	{"recreated topic", received +
		"3 c left; 3 c closes; 4 - deletes t; 5 p produced t-0 0..1; 6 d owns t-0; 7 d fetched t-0 0..1; " +
		"7 d waiting t-0 1", "g reading", "t: 1 record from p|fetched 1 record"},
	{"stalls of different ages", twoBacklogs +
		"3 c fetched t-0 0..5; 3 c fetched t-1 0..5; 20 c committed t-0 2;" + late,
		"g not moving", "7 records wait, the oldest for at least 57 s"},
	{"stall beside a partition that moves", twoBacklogs + "3 c fetched t-1 0..5; 59 c committed t-0 3;" + late,
		"g not moving", "from offset 1 of partition 1"},
	{"stall beside a topic that moves", received + "3 c committed t-0 2; 4 c assigned t-0 u-0; 59 c committed u-0 0;" +
		late, "g not moving, g caught up", "from offset 2"},
	{"commit that was aborted", received + "3 c committed t-0 5 txn=x pending=y; 4 c abortedTransaction txn=x",
		"g reading", "it has not committed"},
	{"commit after an aborted one", received + "3 c committed t-0 4 txn=x pending=y; 4 c abortedTransaction txn=x;" +
		"6 c committed t-0 5 txn=x; 6 c committedTransaction txn=x", "g caught up", "!aborted"},
	{"offsets that have expired", finished + "4 c left; 4 c closes; 5 p produced t-0 5..8;" +
		"70 - deletedOffsets t cause=timeout; 71 d owns t-0; 71 d starts t-0 8 from=latest; 72 d waiting t-0 8",
		"g has gaps", "skipped offsets 5-7|!commit before it stops"},
	{"offsets that were deleted", finished + "4 c left; 4 c closes; 5 - deletedOffsets t cause=admin; 6 d owns t-0;" +
		"7 d fetched t-0 0..5", "g reading", "it has no committed offset"},
	{"open transaction in a partition that it has not fetched", "0 p produced t-1 0..2 txn=x; 0 - opens t-1 0;" +
		assigned + "2 c fetched t-0 0..5 isolation=committed; 3 c committed t-0 5; 3 c committed t-1 0; 4 c left",
		"g no reader", "!records wait"},
	{"open transaction with an unknown isolation level", "0 p produced t-0 0..2 txn=x; 0 - opens t-0 0;" +
		"1 - committed t-0 0", "g no reader", "up to 2 records wait"},
	{"manual reader with an old commit in another partition", written + "0 - committed t-1 0; 0 - exists t-2;" +
		"1 c fetched t-0 0..5; 2 c committed t-0 5", "g no reader", "no members in partition 1"},
	{"two programs without a group", written + "1 c fetched t-0 0..5; 2 c#2 fetched t-0 0..5", "c caught up",
		"fetched 5 records|!more than once"},
	{"producer for a missing topic beside a manual reader", written +
		"1 c foundCoordinator group=g; 2 c waiting t-0 5;" +
		"3 c#2 rejected u api=Metadata error=UNKNOWN_TOPIC_OR_PARTITION", "c caught up, c no topic", ""},
	{"standby that has crashed", finished + "4 d joins t; 5 d closes", "g caught up",
		"!waits for|!To end"},
	{"tool after a crash", finished + "4 c closes; 5 c#2 fetched t-0 0..5; 6 c#2 closes", "g no reader",
		"fetched 5 records|!more than once"},
	{"tool at the position of a crashed member", finished + "4 c closes; 5 c#2 waiting t-0 5; 6 p produced t-0 5..6;" +
		"6 c#2 fetched t-0 5..6", "g no reader, c caught up", "1 record waits"},
	{"tool beside a member that has regained its partition", finished + "4 c assigned; 5 c assigned t-0;" +
		"6 c#2 fetched t-0 0..5; 7 c#2 closes; 8 c waiting t-0 5", "g caught up", "!more than once"},
	{"other software beside a member that has not fetched", assigned + "1 c starts t-0 0 from=earliest;" +
		"2 c#kcat fetched t-0 0..5; 3 c#kcat closes;" + late, "g not moving", "!has fetched|!fetched 5"},
	{"earlier tool beside a manual reader", written +
		"0.5 c#2 waiting t-0 5; 1 c fetched t-0 0..5; 2 c committed t-0 5",
		"c caught up, g caught up", "g  caught up   fetched 5 records"},
	{"finished tool before a manual reader", written + "0.5 c#2 fetched t-0 0..5; 0.6 c#2 closes;" +
		"1 c starts t-0 0 from=earliest; 1 c fetched t-0 0..5; 1.2 c committed t-0 5", "g caught up",
		"!more than once"},
	{"response to a consumer that has closed", finished + "4 c left; 4.1 p produced t-0 5..8; 4.1 c fetched t-0 5..8;" +
		"4.2 c closes; 5 d owns t-0; 6 d fetched t-0 5..8; 7 d committed t-0 8", "g caught up",
		"fetched 8 records|!more than once"},
	{"reset after a start at the end", "0 p produced t-0 0..5; 0.5 - restarts; 1 c owns t-0;" +
		"1 c starts t-0 5 from=latest; 2 c waiting t-0 5; 3 c left; 3 c closes; 4 minikafka committed t-0 0",
		"g no reader", "5 records wait|!new group.id"},
	{"start at the end of a further topic", finished + "0 p produced u-0 0..3; 4 c assigned t-0 u-0;" +
		"4 c starts u-0 3 from=latest; 5 c waiting u-0 3", "g caught up, g caught up", "--topic u|!new group.id"},
	{"start at the end, then a deletion", assigned + "1 c starts t-0 5 from=latest; 2 c waiting t-0 5; 3 - trims t-0 3",
		"g caught up", "after at least 2 offsets"},
	{"reader without a group after a restart", written + "1 c fetched t-0 0..5; 2 - restarts; 3 c waiting t-0 5",
		"c caught up", "!received nothing"},
	{"seek to the end, then a deletion", assigned + "2 c fetched t-0 0..1; 3 c listedOffset t-0 5 timestamp=-1;" +
		"3 c waiting t-0 5; 4 c committed t-0 5; 5 - trims t-0 3", "g caught up", "!skipped"},
	{"seek to the end beside a monitor", assigned + "2 c fetched t-0 0..1; 2.5 monitor starts t-0 0 from=earliest;" +
		"3 c listedOffset t-0 5 timestamp=-1; 3 c waiting t-0 5", "g reading", "!skipped"},
	{"tool that sets an offset twice", written + "1 tool committed t-0 3; 2 tool committed t-0 3", "g no reader",
		"!assigns its partitions"},
	{"monitor and tool beside an ended group", finished + "4 c left; 4 c closes; 5 m starts t-0 5; 6 m#2 waiting t-0 5",
		"g no reader, m caught up", "!assigns its partitions"},
	{"member that becomes a manual reader", finished + "4 c left; 4 c closes; 5 p produced t-0 5..8;" +
		"6 c#2 starts t-0 5; 6 c#2 fetched t-0 5..8; 7 c#2 committed t-0 8", "g caught up", "assigns its partitions"},
	{"manual reader that commits long after its fetch", written + "1 c fetched t-0 0..5; 6 c committed t-0 5;" +
		"6 c closes", "g no reader", "!received nothing"},
	{"manual reader that restarts at its own offset", written + "1 c fetched t-0 0..5; 1.5 c committed t-0 5;" +
		"2 c closes; 3 c#2 waiting t-0 5", "g unknown, c caught up", "a consumer with its client ID fetches"},
	{"manual reader whose coordinator connection closes", written + "1 c#2 starts t-0 0 from=earliest;" +
		"1 c fetched t-0 0..5; 2 c#2 committed t-0 5; 3 c#2 closes; 4 c waiting t-0 5", "g caught up", ""},
	{"script after a manual reader", written + "1 c starts t-0 0 from=earliest; 1 c fetched t-0 0..5;" +
		"2 c committed t-0 5; 3 c closes; 5 c#2 fetched t-0 0..5; 6 c#2 closes", "g no reader", "!more than once"},
	{"member that connects again behind its fetches", assigned + "2 c#2 fetched t-0 0..5; 2 c#2 waiting t-0 5;" +
		"3 c#2 closes; 9 c#3 fetched t-0 2..5", "g reading", "3 of them more than once"},
	{"member without a request for its offset after other software", written +
		"0.5 c#kcat starts t-0 0 from=earliest;" +
		"0.6 c#kcat closes; 1 c owns t-0; 2 c fetched t-0 0..5", "g reading", "fetched 5 records"},
	{"no group, and busy in one partition", written + "1 c fetched t-0 0..2; 59 c waiting t-1 0;" + late, "c behind",
		"3 records wait from offset 2 of partition 0; fetched 2 records|!of 2"},
	{"no group, with a new connection", written + "1 c fetched t-0 0..5; 2 c closes; 59 c#2 waiting t-0 5;" + late,
		"c caught up", "fetched 5 records"},
	{"third run after deletions of the group", written + repeat(3, "{i}0 c#{i} owns t-0; {i}1 c#{i} fetched t-0 0..5") +
		repeat(2, "{i}2 c#{i} committed t-0 5; {i}3 c#{i} left; {i}3 c#{i} closes; {i}4 - deletedOffsets t cause=admin"),
		"g reading", "!times over|!went back"},
	{"start at the end of one partition", "0 p produced t-1 0..3; 0 - committed t-0 5;" + assigned +
		"1 c assigned t-0 t-1; 1 c starts t-0 5; 1 c starts t-1 3 from=latest; 2 c waiting t-0 5; 2 c waiting t-1 3",
		"g caught up", "started at the end|!To read"},
	{"fetch of a deleted topic by its ID", finished + "4 c rejected api=Fetch error=UNKNOWN_TOPIC_OR_PARTITION",
		"g caught up", ""},
	{"offsets that are always aborted", received + "3 c committed t-0 1;" +
		repeat(3, "{i}5 c committed t-0 {i} txn=x pending=y; {i}5.1 c committed t-0 4 txn=x pending=y;"+
			"{i}6 c abortedTransaction txn=x") + "55 c committed t-0 5 txn=x pending=y;" + late, "g not moving", ""},
	{"automatic commit after an aborted one", received + "3 c committed t-0 2; 4 c committed t-0 4 txn=x pending=y;" +
		"5 c abortedTransaction txn=x; 8 c committed t-0 2", "g reading", "!aborted"},
	{"table reader that has ended", received + "0 - compacts t-0; 3 c left; 3 c closes", "g no reader",
		"!nothing waits"},
	{"response that the library rejects", assigned + repeat(5, "{i}0 c#{i} fetched t-0 0..5; {i}1 c#{i} closes") + late,
		"g not moving", "at least 5 times"},
	{"retry loop beside offsets that expire", received + repeat(5, "{i}5 c fetched t-0 0..5") +
		"58 - deletedOffsets u cause=timeout;" + late, "g not moving", "at least 6 times"},
	{"backlogs with different states", twoBacklogs + "59 c committed t-0 3;" + late, "g not moving",
		"4 records wait|up to 6 records wait in all partitions"},
	{"deletion between a fetch and its commit", received +
		"3 c committed t-0 2; 4 c left; 4 c closes; 5 - trims t-0 4;" +
		"6 d owns t-0; 6 d starts t-0 2; 7 d fetched t-0 4..5; 8 d committed t-0 5", "g caught up",
		"!skipped"},
	{"restart without a commit, then records", restarted + "30 p produced t-0 8..9; 30 c#2 fetched t-0 8..9;" +
		"31 c#2 committed t-0 9; 31 c#2 waiting t-0 9;" + late, "g has gaps", "at the end again"},
	{"commit to another topic", received + "0 p produced u-0 0..5; 3 c committed u-0 5", "g reading, g no reader",
		"no member subscribes to it"},
	{"backlog that it reads one partition at a time", oneAtATime + "59 c committed t-0 3;" + late, "g reading",
		"6 records wait|!erhaps"},
	{"backlog just after its first partition", oneAtATime + "59 c committed t-0 5;" + late, "g reading", ""},
	{"backlog that stops after its first partition", oneAtATime + "20 c committed t-0 5;" + late, "g not moving", ""},
	{"stall beside new records that move", oneAtATime + "3 c committed t-0 5; 58 p produced t-0 5..6;" +
		"58 c fetched t-0 5..6; 59 c committed t-0 6;" + late, "g not moving", "of partition 1"},
	{"successor that resumes from a database", handover + "5 c#2 waiting t-0 5; 59 c#2 waiting t-0 5;" + late,
		"g caught up", "it has not committed"},
	{"successor with a database that gets more records", handover + "5 c#2 waiting t-0 5; 9 p produced t-0 5..7;" +
		"9 c#2 fetched t-0 5..7; 59 c#2 waiting t-0 7;" + late, "g caught up", "fetched 7 records"},
	{"successor with a database that stops fetching", handover + "5 c#2 waiting t-0 5; 9 p produced t-0 5..7;" + late,
		"g not moving", "2 records wait from offset 5"},
	{"successor that starts at the end", handover + "5 c#2 starts t-0 5 from=latest; 59 c#2 waiting t-0 5;" + late,
		"g caught up", ""},
	{"successor that hangs on the same record", handover + "5 c#2 fetched t-0 0..5; 59 c#2 waiting t-0 5;" + late,
		"g not moving", "5 records wait from offset 0"},
	{"hung without a commit across a restart", received + "10 - restarts; 11 c waiting t-0 5; 12 p produced t-0 5..7;" +
		"12 c fetched t-0 5..7;" + late, "g not moving", "up to 7 records wait,|!offset 5"},
	{"no commit and no delivery since a restart", received + "10 - restarts; 59 c waiting t-0 5;" + late, "g unknown",
		"up to 5 records wait; it has no committed offset"},
	{"share group that hangs after it has accepted a released record", shared +
		repeat(3, "{i} c fetched t-0 0..1 group=g; {i}.5 c acknowledged t-0 1") + "30 - exists", "g reading",
		"!offset 0"},
	{"commit behind a retry that ended long ago", received + "3 c committed t-0 5;" +
		repeat(3, "{i}0 c fetched t-0 4..5") + "70 p produced t-0 5..6; 200 - exists", "g not moving",
		"from offset 5|!times"},
	{"reader of one partition", written + "1 c fetched t-0 0..5; 2 c committed t-0 5; 3 p produced t-1 0..7",
		"g caught up", "is known to read 1 of 2 partitions; the rest of the topic has 7 records"},
	{"producer for each record", repeat(10, "{i} p#{i} produced t-0 {i}..99; {i} p#{i} closes"), "",
		"closed 10 connections"},
}

func formatStates(summary Summary) string {
	var states []string
	for _, topic := range summary.Topics {
		for _, r := range topic.Readers {
			states = append(states, r.Name+" "+string(r.State))
		}
	}
	return strings.Join(states, ", ")
}

func requireText(t *testing.T, text, patterns string) {
	t.Helper()
	for pattern := range strings.SplitSeq(patterns, "|") {
		if absent, isNegated := strings.CutPrefix(pattern, "!"); isNegated {
			assert.NotContains(t, text, absent)
		} else {
			assert.Contains(t, text, pattern)
		}
	}
}

func TestReadersGetStatesAndNoFinding(t *testing.T) {
	for _, c := range stateCases {
		t.Run(c.name, func(t *testing.T) {
			summary := Analyze(parseScript(t, c.script)).Summarize(Selector{})
			t.Log("\n", summary)
			assert.Equal(t, c.states, formatStates(summary))
			assert.Empty(t, summary.Findings)
			requireText(t, summary.Details(), c.text)
		})
	}
}

// A snapshot that lacks something may make a state less specific, but must not accuse a reader or hide its backlog.
func TestIncompleteSnapshotGivesNoOtherState(t *testing.T) {
	for name, degrade := range map[string]func(*activity.Snapshot){
		"evicted": func(s *activity.Snapshot) { s.Events, s.DroppedAt = nil, s.Now },
		"missing": func(s *activity.Snapshot) { s.Events, s.Missing = nil, []string{"Broker 2 is missing."} },
	} {
		for _, c := range stateCases {
			s := parseScript(t, c.script)
			before := formatStates(Analyze(s).Summarize(Selector{}))
			degrade(s)
			summary := Analyze(s).Summarize(Selector{})
			requireText(t, summary.String(), "!not moving|!has not been sent|!nobody reads it")
			if before == "g not moving" {
				assert.NotEqual(t, "g caught up", formatStates(summary), "%s: %s", name, c.name)
			}
		}
	}
}

// Asking about a healthy reader adds nothing to its line.
func TestHealthyReaderHasOneShortLine(t *testing.T) {
	for _, script := range []string{
		finished, finished + late, received + soon, received + "3 c committed t-0 2;" + soon,
		finished + "4 c fetched t-0 3..5", finished + "0 - compacts t-0", finished + "4 c left; 4 c closes",
		assigned + "1 c starts t-0 5 from=latest; 3 p produced t-0 5..6; 3 c fetched t-0 5..6; 4 c committed t-0 6",
	} {
		for _, selector := range []Selector{{}, {Group: "g"}, {Topic: "t"}} {
			lines := strings.Split(Analyze(parseScript(t, script)).Summarize(selector).String(), "\n")
			require.Len(t, lines, 2, script)
			assert.LessOrEqual(t, len(lines[1]), 70, lines[1])
		}
	}
}

func TestProblemHasOneFactAndOneRemedy(t *testing.T) {
	for _, c := range stateCases {
		for _, topic := range Analyze(parseScript(t, c.script)).Summarize(Selector{Group: "g"}).Topics {
			for _, r := range topic.Readers {
				assert.LessOrEqual(t, len(r.Hints), 1, c.name)
				assert.LessOrEqual(t, len(r.Facts[0]), 100, c.name)
				assert.False(t, r.IsStopped && len(r.Hints) == 0, c.name)
				assert.Contains(t, topic.String()+"\n", r.Facts[0]+"\n", c.name)
			}
		}
	}
}

func TestLedgerHasChosenOmissions(t *testing.T) {
	for script, want := range map[string]string{
		assigned + "2 c fetched t-0 0..1; 3 c fetched t-0 3..5; 4 c committed t-0 5":          "seek [{1 3}]",
		finished + "4 c left; 4 c closes; 5 p produced t-0 5..9; 6 minikafka committed t-0 8": "reset [{5 8}]",
		strings.Replace(discarding, "deliveryLimit", "rejected", 1):                           "rejected [{0 5}]",
	} {
		r := Analyze(parseScript(t, script)).Summarize(Selector{Group: "g"}).Topics[0].Readers[0]
		require.Len(t, r.Ledger[0].Omissions, 1, script)
		o := r.Ledger[0].Omissions[0]
		assert.Equal(t, want, fmt.Sprint(o.Cause, " ", o.Offsets))
		assert.True(t, o.IsChosen && !r.IsProblem, script)
	}
}

func TestCompactedOffsetsAreNotCalledRecords(t *testing.T) {
	s := parseScript(t, finished)
	s.Topics["t"].Logs[0] = activity.Log{LastStable: 5, HighWatermark: 5, TailStart: 3, IsCompacted: true}
	requireText(t, Analyze(s).Summarize(Selector{Group: "g"}).String(), "fetched 5 offsets")
}

func TestOffsetsThatCompactionHasEmptiedDoNotWait(t *testing.T) {
	s := parseScript(t, finished+late)
	s.Topics["t"].Logs[0] = activity.Log{
		LastStable: 9, HighWatermark: 9, IsCompacted: true, Removed: []activity.Range{{First: 5, End: 9}},
	}
	requireText(t, Analyze(s).Summarize(Selector{Group: "g"}).String(), "caught up|!wait")
}

func TestRecentWritesAreNotGivenAsTotal(t *testing.T) {
	s := parseScript(t, written+"1 - restarts; 2 p produced t-0 5..7")
	s.Topics["t"].Logs[0] = activity.Log{LastStable: 7, HighWatermark: 7, TailStart: 5}
	requireText(t, Analyze(s).Summarize(Selector{}).String(), "t: 2 recent records from p")
}

func TestStreamsApplicationIsNotToldToReadAgain(t *testing.T) {
	script := finished + "4 c left; 4 c closes; 5 c#2 owns t-0; 5 c#2 starts t-0 5; 6 c#2 waiting t-0 5"
	for client, want := range map[string]string{"c": "group reset", "g-1-StreamThread-1": "resumed|!reset"} {
		requireText(t, Analyze(parseScript(t, by(client, script))).Summarize(Selector{Group: "g"}).String(), want)
	}
}

func TestRestoreConsumerIsListedLikeAnyReaderWithoutGroup(t *testing.T) {
	// It stops fetching partition 0 when that is restored, and later follows partition 1 from its checkpoint.
	const script = "0 c waiting t-0 0; 0 c waiting t-1 0; 5 p produced t-0 0..5; 5 p produced t-1 0..5;" +
		"58 p produced t-1 5..6; 59 c fetched t-1 5..6;" + late
	for _, client := range []string{"app", "g-1-StateUpdater-1-restore-consumer"} {
		summary := Analyze(parseScript(t, by(client, script))).Summarize(Selector{Client: client})
		r := summary.Topics[0].Readers[0]
		assert.Equal(t, client+" behind", formatStates(summary))
		assert.False(t, r.IsProblem || len(r.Hints) > 0, summary.String())
	}

	changelog := strings.ReplaceAll(script, " t-", " g-counts-changelog-") + "0 g-1-StreamThread-1 owns u-0"
	requireText(t, Analyze(parseScript(t, changelog)).Summarize(Selector{}).String(), "!changelog")
}

func TestNegativeCommitClearsOffset(t *testing.T) {
	s := parseScript(t, finished+"5 c committed t-0 1")
	s.Events[len(s.Events)-1].Offset = -2
	s.Groups[0].Offsets = nil
	requireText(t, Analyze(s).Summarize(Selector{}).String(), "no committed offset|!offset -2")
}

func TestMergedEventsAreBoundsInLaterPeriod(t *testing.T) {
	const script = "1 p produced t-0 0..1; 2 p produced t-0 1..2; 1 p rejected t api=Produce error=MESSAGE_TOO_LARGE;" +
		"2 p rejected t api=Produce error=MESSAGE_TOO_LARGE"
	for since, want := range map[float64]string{0: "!up to", 1.5: "up to 2 records|up to 2 requests"} {
		requireText(t, Analyze(parseScript(t, script)).Summarize(Selector{Since: scriptTime(since)}).String(), want)
	}
}

func TestLongGroupNamesStayDistinct(t *testing.T) {
	long := strings.Repeat("g", 300)
	a := Analyze(parseScript(t, written+"1 c committed t-0 1 group="+long+"a; 1 d committed t-0 5 group="+long+"b"))
	requireText(t, a.Summarize(Selector{Group: long + "a"}).String(), "4 records wait")
	requireText(t, a.Summarize(Selector{Group: activity.ShortName(long + "b")}).String(), "nothing waits")
}

func TestIncompleteSnapshotQualifiesItsStatements(t *testing.T) {
	s := parseScript(t, written+"1 c fetched t-0 0..5")
	s.IsFiltered, s.Missing = true, []string{"Broker 2 is missing."}
	requireText(t, Analyze(s).Summarize(Selector{}).Details(), "at least 5 records from p|may belong to a group")
}

func TestStaticMemberIsNotToldToClose(t *testing.T) {
	s := parseScript(t, finished+"4 c closes")
	requireText(t, Analyze(s).Report(Selector{}), "close each consumer")
	s.Groups[0].Disconnected[0].IsExempt = true
	requireText(t, Analyze(s).Report(Selector{}), "!close each consumer|!without leaving")
}

func TestStoppedClientHasTimeOfLastFetch(t *testing.T) {
	a := Analyze(parseScript(t, written+"1 c fetched t-0 0..5; 60 c produced u-0 0..1"))
	requireText(t, a.Summarize(Selector{Topic: "t"}).String(),
		"its last known fetch was 59 s ago; it is still connected")
}

func TestLoopbackAddressesAreOneHost(t *testing.T) {
	s := parseScript(t, finished)
	s.Groups[0].Members[0].Client.Host = "127.0.0.1"
	for i := range s.Events {
		e := &s.Events[i]
		e.Client.Host = "127.0.0.1"
		if e.Kind == activity.Fetched || e.Kind == activity.Waiting {
			e.Client.Host = "0:0:0:0:0:0:0:1"
		}
	}
	assert.Equal(t, "g caught up", formatStates(Analyze(s).Summarize(Selector{})))
}

func TestAskingAboutGroupNamesNoRecordOnGuess(t *testing.T) {
	for script, want := range map[string]string{
		"1 c owns t-0; 2 c waiting t-0 0":                                   "exits without flushing",
		assigned + "2 c listedOffset t-0 5 timestamp=-1; 2 c waiting t-0 5": "started at the end|seek to the",
		written + "1 c joins t; 2 c left":                                   "ended before any fetch|!closed|!Perhaps",
		twoBacklogs + "3 c fetched t-1 1..5; 4 c left; 4 c closes":          "!any fetch",
		finished + "4 c left; 4 c closes; 5 minikafka committed t-0 0":      "5 records wait|!erhaps",
		// A sink of Kafka Connect closes in this way, whichever record has failed.
		assigned + "2 c fetched t-0 0..5; 2 c left; 2 c closes": "5 records wait|!offset|!erhaps",
	} {
		requireText(t, Analyze(parseScript(t, script)).Summarize(Selector{Group: "g"}).String(), want)
	}
}

func TestReaderIsProblemOnlyIfRecordsAreAtRisk(t *testing.T) {
	const (
		more     = "2000 p produced t-0 5..6;"
		exited   = finished + "4 c left; 4 c closes;"
		stuck    = received + "3 c committed t-0 2; 100 - restarts;"
		heldBack = "0 p produced t-0 0..5 txn=x; 0 - opens t-0 0; 1 c owns t-0; 100 - restarts;" +
			"101 c waiting t-0 0 isolation=committed;"
	)
	for script, want := range map[string]bool{
		restarted: true, restarted + "2000 - exists": false,
		discarding + "9 c left":                                true,
		exited + more:                                          true,
		exited + "20 p produced t-0 5..6":                      false, // It may be restarting.
		exited + "2000 - exists":                               false,
		exited + more + "4000 - exists":                        false,
		exited + "100 - restarts;" + more:                      true,
		written + "1 minikafka committed t-0 5;" + more:        false,
		following + late:                                       true,
		following + "0 - compacts t-0; 60 p produced t-0 7..8": false,
		stuck + "103 - exists":                                 false,
		stuck + "110 - exists":                                 true,
		stuck + "130 p produced t-0 5..6; 131 - exists":        true,
		stuck + "130 p produced t-0 5..6; 140 - exists":        true,
		stuck + "105 c committed t-0 3; 110 - exists":          false,
		received + "100 - restarts; 101 p produced t-0 5..6; 101 c fetched t-0 5..6; 110 - exists": true,
		heldBack + "103 - exists":                                         false,
		heldBack + "110 - exists":                                         true,
		heldBack + "900 - exists":                                         true,
		finished + "4 c left;" + more:                                     true,
		finished + "4 c left cause=disconnect;" + more:                    true,
		finished + "4 c left cause=disconnect":                            false,
		finished + "4 c left cause=pollTimeout;" + more + "4000 - exists": false,
		received + "3 c committed t-0 2; 303 c left; 900 c closes":        true,
		"1 c rejected t api=Metadata error=UNKNOWN_TOPIC_OR_PARTITION":    true,
		"1 c owns t-0; 2 c waiting t-0 0;" + late:                         false,
	} {
		reader := Analyze(parseScript(t, script)).Summarize(Selector{}).Topics[0].Readers[0]
		assert.Equal(t, want, reader.IsProblem, script)
	}
}

// A console consumer, or a reader of a table, usually has a new group at each start.
func TestClosedGroupThatNeedsNoCommitsIsNoProblem(t *testing.T) {
	const closes = "59 c left; 59 c closes; 2000 p produced t-0 7..8;"
	for script, want := range map[string]bool{
		by("java", following+closes):                         false,
		following + "0 - compacts t-0;" + closes:             false,
		following + closes:                                   true, // Its library fetches ahead.
		by("java", received+closes):                          true,
		by("java", following+"58 c committed t-0 7;"+closes): true,
	} {
		summary := Analyze(parseScript(t, script)).Summarize(Selector{})
		r := summary.Topics[0].Readers[0]
		assert.Equal(t, NoReader, r.State, script)
		assert.Equal(t, want, r.IsProblem, script)
		assert.Equal(t, want, len(r.Hints) > 0, summary.String())
	}
}

// The broker volunteers a stop only once it is unusual for the kind of client.
func TestReaderIsStoppedOnlyAfterUsualWait(t *testing.T) {
	const rare = received + "3 c committed t-0 2;"
	sink := strings.ReplaceAll(rare, " c ", " connector-consumer-files-0 ")
	const open = "0 p produced t-0 0..5 txn=x; 0 - opens t-0 0; 1 c owns t-0; 2 c waiting t-0 0 isolation=committed;"
	for script, want := range map[string]bool{
		rare + soon: false, rare + late: true,
		sink + late: false, sink + "80 - exists": true,
		strings.ReplaceAll(rare, " t-", " t.retry-") + late: false,
		oneAtATime + "59 c committed t-0 3":                 false, oneAtATime + "20 c committed t-0 5;" + late: true,
		open + soon: false, open + late: true,
	} {
		reader := Analyze(parseScript(t, script)).Summarize(Selector{}).Topics[0].Readers[0]
		assert.Equal(t, want, reader.IsStopped, script)
	}
}

// A snapshot reads the logs after the events, so they can have a record that no event describes.
func TestWriteThatHistoryLacksStopsNoReader(t *testing.T) {
	for _, script := range []string{
		shared + "2 c acknowledged t-0 5;" + late,
		finished + "4 c waiting t-0 5 isolation=committed;" + late,
	} {
		s := parseScript(t, script)
		log := s.Topics["t"].Logs[0]
		log.HighWatermark++
		if s.Groups[0].Type == shareType {
			log.LastStable++
		}
		s.Topics["t"].Logs[0] = log
		summary := Analyze(s).Summarize(Selector{})
		assert.False(t, summary.Topics[0].Readers[0].IsStopped, summary.String())
		assert.NotContains(t, fmt.Sprint((&Watcher{}).Update(Analyze(s))), "See:")
	}
}

func TestSummaryListsTopicsInOrderOfData(t *testing.T) {
	const pipeline = "0 shop produced z-0 0..1; 1 c owns z-0; 2 c produced a-0 0..1; 3 d owns a-0 group=h; 4 d produced m-0 0..1"
	var names []string
	for _, topic := range Analyze(parseScript(t, pipeline)).Summarize(Selector{}).Topics {
		names = append(names, topic.Name)
	}
	assert.Equal(t, []string{"z", "a", "m"}, names)
}

func TestHostileNamesAreQuotedAndInNoCommand(t *testing.T) {
	s := parseScript(t, received+"3 c committed t-0 1; 3 c committed t-1 9; 4 c closes")
	const name = "a b$(x)"
	s.Groups[0].Name = name
	text := Analyze(s).Summarize(Selector{}).String()
	requireText(t, text, "remove-member GROUP --disconnected|group reset GROUP")
	assert.Equal(t, strings.Count(text, name), strings.Count(text, `"`+name+`"`))
}

func TestSentenceEscapesGroupStatus(t *testing.T) {
	s := parseScript(t, assigned)
	s.Groups[0].Status = "a\nb is missing"
	assert.Contains(t, Analyze(s).Summarize(Selector{}).Topics[0].Readers[0].Sentence(), `a\nb is missing`)
}

const pollTimeout = "{i}0 c#{i} owns t-0; {i}5 c#{i} left cause=pollTimeout;"

var findingCases = []struct{ script, rules, text string }{
	{"1 p rejected t api=Produce error=MESSAGE_TOO_LARGE", "rejected", "not stored|(just now)"},
	{repeat(2, "{i}00 p rejected t api=Produce error=MESSAGE_TOO_LARGE"), "rejected", "2 requests"},
	{"1 p rejected reason=uses+TLS; 2 p rejected reason=too+large", "rejected rejected",
		"1 connection of p|Too large|Uses TLS"},
	{"1 p rejected t api=Produce error=NOT_ENOUGH_REPLICAS", "rejected", "not at fault"},
	{"1 p rejected t api=Metadata error=UNKNOWN_TOPIC_OR_PARTITION", "", ""},
	{"1 p rejected t api=Produce error=MESSAGE_TOO_LARGE; 1000 - exists", "", ""},
	{assigned + "2 d rejected t api=OffsetCommit error=UNKNOWN_MEMBER_ID group=g", "rejected",
		"group.id of its own|!poll"},
	{assigned + "2 c left; 3 c rejected t api=OffsetCommit error=UNKNOWN_MEMBER_ID group=g member=c", "rejected",
		"max.poll.interval.ms"},
	{assigned + "2 c left; 3 c rejected t api=OffsetCommit error=UNKNOWN_MEMBER_ID group=g generation=1", "rejected",
		"max.poll.interval.ms|!group.id"},
	{assigned + "2 c left; 3 c rejected t api=OffsetCommit error=UNKNOWN_MEMBER_ID group=g", "rejected",
		"max.poll.interval.ms"},
	{"1 p initializedProducer txn=x; 2 p#2 initializedProducer txn=x; 3 p rejected api=EndTxn error=PRODUCER_FENCED txn=x;" +
		"4 - abortedTransaction txn=x; 5 p rejected api=EndTxn error=PRODUCER_FENCED txn=x",
		"rejected", "the broker had aborted|!its own"},
	{assigned + "2 c left cause=admin; 3 c rejected t api=OffsetCommit error=UNKNOWN_MEMBER_ID group=g member=c",
		"rejected", "by an administrator|!poll"},
	{assigned + "2 c left cause=test; 3 c rejected t api=OffsetCommit error=UNKNOWN_MEMBER_ID group=g member=c", "",
		""},
	{"1 p initializedProducer txn=x; 2 q initializedProducer txn=x; " +
		"3 p rejected api=EndTxn error=PRODUCER_FENCED txn=x",
		"rejected", "q had initialized|its own transactional.id"},
	{"1 p initializedProducer txn=x; 2 - abortedTransaction txn=x; 3 p rejected api=EndTxn error=PRODUCER_FENCED txn=x",
		"rejected", "the broker had aborted|!its own"},
	{"1 p initializedProducer txn=x; 2 q initializedProducer txn=x; 3 - abortedTransaction txn=x cause=timeout;" +
		"4 p rejected api=EndTxn error=PRODUCER_FENCED txn=x", "rejected transaction-timeout", "q had initialized"},
	{"1 p rejected api=EndTxn error=PRODUCER_FENCED txn=x", "rejected", "Unless another instance has replaced it"},
	{"1 p rejected t api=Produce error=OUT_OF_ORDER_SEQUENCE_NUMBER", "rejected", "does not follow|!because an"},
	{written + repeat(2, pollTimeout), "poll-timeout", "2 members|max.poll.interval.ms"},
	{assigned + "61 c left cause=pollTimeout timeout=60000", "poll-timeout", "respond to a rebalance|1m0s|!not poll"},
	{assigned + "50 c left cause=sessionTimeout; 51 d joins t", "session-timeout", "!joined again|!raise"},
	{repeat(1, pollTimeout) + "11 c injected api=JoinGroup reason=met+rule+1", "poll-timeout",
		"Note: |may have caused this: c met rule 1"},
	{repeat(1, pollTimeout) + "11 other injected api=JoinGroup", "poll-timeout", "!Note: "},
	{assigned + "50 c left cause=sessionTimeout", "session-timeout", "consume loop|!raise"},
	{by("sarama", assigned+"50 c left cause=sessionTimeout"), "session-timeout", "!static"},
	{assigned + "50 c left cause=sessionTimeout; 51 c joins t", "session-timeout", "heartbeats|!raise"},
	{"1 p initializedProducer txn=x; 2 minikafka-console abortedTransaction txn=x cause=replaced;" +
		"3 p rejected api=EndTxn error=PRODUCER_FENCED txn=x", "rejected", "Note: |an administrator|!its own"},
	{"1 minikafka rejected t-0 api=OffsetCommit error=UNKNOWN_TOPIC_OR_PARTITION", "", ""},
	{assigned + "2 - restarts; 50 c left cause=sessionTimeout", "", ""},
	{assigned + "50 c left cause=disconnect", "", ""},
	{"0 p produced t-0 0..1 txn=x; 60 - abortedTransaction txn=x cause=timeout", "transaction-timeout", ""},
	{received + "3 c committed t-0 9", "commit-outside-log", "offset 9 is beyond the log end offset 5"},
	{received + "3 c committed t-0 1; 4 - trims t-0 3", "commit-outside-log", "log start offset is 3"},
	{received + "3 c committed t-0 2; 4 - trims t-0 3", "commit-outside-log", "has missed no record"},
	{finished + "4 - trims t-0 5", "", ""},
	{"1 c throttled api=Fetch timeout=1500", "throttled", "Note: |Fetch requests of c|by 1.5s"},
	{"1 minikafka rejected t api=DescribeConfigs error=TOPIC_AUTHORIZATION_FAILED", "", ""},
	{"1 minikafka rejected t api=Produce error=TOPIC_AUTHORIZATION_FAILED", "rejected", ""},
	{"1 minikafka-mirror throttled api=Fetch timeout=1500", "", ""},
	{"0 p produced t-0 0..1 timestamp=1767268800", "timestamp-in-seconds", "1970-01-21"},
	{"0 p produced t-0 0..1 timestamp=1767268800000", "", ""},
	{written + "4 p produced t-0 5..8 cause=retry", "duplicate-batch",
		"at least 3 duplicate records|offset 5 of t-0|enable.idempotence=true"},
	{"0 p produced t-0 0..5 cause=expired timestamp=1764676800000; 60 - trims t-0 5", "expired-on-arrival",
		"5 records to t|2025-12-02|retention.ms"},
	{"0 p produced t-0 0..5 cause=expired timestamp=1764676800000", "", ""},
	{written + "1 - trims t-0 5", "", ""},
}

func ruleNames(findings []Finding) string {
	var names []string
	for _, f := range findings {
		names = append(names, f.Rule)
	}
	return strings.Join(names, " ")
}

func TestFindingsNeedTheirEvent(t *testing.T) {
	for _, c := range findingCases {
		t.Run(c.script, func(t *testing.T) {
			findings := Analyze(parseScript(t, c.script)).Findings(Selector{})
			assert.Equal(t, c.rules, ruleNames(findings))
			requireText(t, fmt.Sprint(findings), c.text)
		})
	}
}

func TestGroupHasRejectedWritesToItsTopics(t *testing.T) {
	for topic, want := range map[string]string{"t": "rejected", "u": ""} {
		a := Analyze(parseScript(t, assigned+"2 p rejected "+topic+" api=Produce error=MESSAGE_TOO_LARGE"))
		assert.Equal(t, want, ruleNames(a.Findings(Selector{Group: "g"})), topic)
	}
}

func TestSelectionKeepsEventsThatNameNoTopic(t *testing.T) {
	a := Analyze(parseScript(t, assigned+"2 p produced t-0 5..6 txn=x; 2 d owns u-0 group=h;"+
		"3 p rejected api=EndTxn error=PRODUCER_FENCED txn=x; 4 c left cause=sessionTimeout; 5 e owns t-0"))
	for selector, want := range map[Selector]string{
		{Topic: "t"}: "session-timeout rejected", {Group: "g"}: "session-timeout rejected",
		{Topic: "u"}: "", {Group: "h"}: "",
	} {
		assert.Equal(t, want, ruleNames(a.Findings(selector)), selector)
		assert.Equal(t, want != "", strings.Contains(formatTimeline(a, selector), "was removed"), selector)
	}
}

func TestSummaryHasEventsThatExplainIt(t *testing.T) {
	const (
		idle    = "1 c owns t-0; 2 c waiting t-0 0;"
		refused = "3 shop rejected reason=Produce+request+has+unsupported+version+1;"
		noJoin  = "3 d rejected api=JoinGroup error=INVALID_SESSION_TIMEOUT group=h;"
		stalled = received + "3 c committed t-0 2;" + late
	)
	all, topic, group := Selector{}, Selector{Topic: "t"}, Selector{Group: "g"}
	for _, c := range []struct {
		script    string
		selectors []Selector
		want      string
	}{
		{idle + refused, []Selector{all, topic, group}, "unsupported version|client's library|!Perhaps|!security"},
		{idle + refused + "4 shop produced u-0 0..1", []Selector{topic, group}, "!unsupported|Perhaps"},
		{finished + refused, []Selector{topic, group}, "!unsupported"},
		{idle + "3 p rejected t api=Produce error=MESSAGE_TOO_LARGE", []Selector{topic, group}, "not stored|!Perhaps"},
		{idle + "3 p rejected api=InitProducerId error=INVALID_TRANSACTION_TIMEOUT txn=x", []Selector{topic, group},
			"transaction.max.timeout.ms|!Perhaps"},
		{written + noJoin, []Selector{all}, "nobody reads it|Set session.timeout.ms"},
		{finished + noJoin, []Selector{topic, group}, "!INVALID_SESSION_TIMEOUT"},
		{received + "3 c committed t-0 2; 4 c left; 4 c closes; 5 d owns t-0; 5 d starts t-0 2; 6 d fetched t-0 2..5",
			[]Selector{all, topic, group}, "3 of them more than once"},
		{stalled + "59 c throttled api=Fetch timeout=900", []Selector{all, topic, group}, "quota|!erhaps|!Check"},
		{stalled + "5 c#2 owns u-0 group=h; 59 c throttled api=Fetch timeout=900", []Selector{group}, "quota|Perhaps"},
		{stalled + "4 c throttled api=Fetch timeout=900", []Selector{topic, group}, "quota|Perhaps"},
		{stalled + "59 p throttled api=Produce timeout=900", []Selector{topic, group}, "quota|Perhaps"},
		{stalled + "59 other throttled api=Fetch timeout=900", []Selector{topic, group}, "!quota|Perhaps"},
		{assigned + "59 c rejected t api=Fetch error=TOPIC_AUTHORIZATION_FAILED;" + late, []Selector{all, topic, group},
			"grant it|!erhaps"},
		{"1 c foundCoordinator group=g; 1 c rejected t* api=Metadata error=INVALID_TOPIC_EXCEPTION",
			[]Selector{all, group}, "INVALID_TOPIC_EXCEPTION"},
		{"0 p produced t-0 0..10; 1 - committed t-0 2; 1 - trims t-0 7; 2 c owns t-0; 2 c starts t-0 2;" +
			"2.5 c rejected t api=Fetch error=OFFSET_OUT_OF_RANGE; 3 c listedOffset t-0 10 timestamp=-1;" +
			"3 c waiting t-0 10; 4 c committed t-0 10;" + late, []Selector{all, topic, group},
			"has gaps|skipped offsets 2-6: deleted|skipped offsets 7-9: its offset was outside the log|!handler"},
	} {
		for _, s := range c.selectors {
			t.Run(fmt.Sprint(c.script, s), func(t *testing.T) {
				requireText(t, Analyze(parseScript(t, c.script)).Summarize(s).Details(), c.want)
			})
		}
	}
}

func TestGroupHasWrongTimestampsOfItsTopics(t *testing.T) {
	a := Analyze(parseScript(t, "0 p produced t-0 0..1 timestamp=1767268800; 1 c owns t-0"))
	assert.Equal(t, "timestamp-in-seconds", ruleNames(a.Findings(Selector{Group: "g"})))
}

// BenchmarkSummaryOfFullHistory has the most expensive reader, which skips a record between any two fetches.
func BenchmarkSummaryOfFullHistory(b *testing.B) {
	var script strings.Builder
	for i := range 2500 {
		fmt.Fprintf(&script, "%d p produced t-0 %d..%d; %[1]d c fetched t-0 %[2]d..%[4]d;", 2+2*i, 5+3*i, 8+3*i, 7+3*i)
	}
	s := parseScript(b, received+script.String())
	for b.Loop() {
		Analyze(s).Summarize(Selector{})
	}
}

func TestFindingLeavesOverviewAfterSuccess(t *testing.T) {
	const rejected = "1 p rejected t api=Produce error=MESSAGE_TOO_LARGE;"
	const trimmed = received + "3 c committed t-0 1; 4 - trims t-0 3;"
	subscribed := Analyze(parseScript(t, trimmed))
	assert.Equal(t, "commit-outside-log", ruleNames(subscribed.Findings(Selector{IsOverview: true})))
	movedOn := Analyze(parseScript(t, trimmed+"5 c left; 6 d owns u-0"))
	assert.Empty(t, movedOn.Findings(Selector{IsOverview: true}), "the group no longer reads the topic")

	for n, want := range map[int]string{1: "", 2: "poll-timeout"} {
		a := Analyze(parseScript(t, written+repeat(n, pollTimeout)+"30 c#3 owns t-0; 31 c#3 committed t-0 1"))
		assert.Equal(t, want, ruleNames(a.Findings(Selector{IsOverview: true})))
	}
	for script, want := range map[string]string{
		rejected + "2 p produced t-0 0..1": "",
		rejected + "2 p produced u-0 0..1": "rejected",
		rejected + "2 p produced t-0 0..1; 5 p rejected t api=Produce error=MESSAGE_TOO_LARGE;" +
			"6 p produced t-0 1..2": "rejected",
		rejected + "2 q produced t-0 0..1": "rejected",
	} {
		a := Analyze(parseScript(t, script))
		assert.Equal(t, want, ruleNames(a.Findings(Selector{IsOverview: true})), script)
		assert.Equal(t, "rejected", ruleNames(a.Findings(Selector{})), script)
	}
}

func TestWatcherReportsStartStopAndRecoveryOnce(t *testing.T) {
	var w Watcher
	script := ""
	step := func(more string) (lines []string) {
		script += more + ";"
		for _, notice := range w.Update(Analyze(parseScript(t, script))) {
			text, _, _ := strings.Cut(notice.Text, ":")
			lines = append(lines, text)
		}
		return lines
	}
	assert.Empty(t, step(assigned))
	assert.Equal(t, []string{"g reads t from the end, after 5 records"},
		step("1 c starts t-0 5 from=latest; 2 c waiting t-0 5"))
	assert.Empty(t, step("3 c committed t-0 5; 4 p produced t-0 5..8; 4 c fetched t-0 5..8; 38 - exists"))
	assert.Equal(t, []string{"g is not moving in t"}, step("40 - exists"))
	assert.Empty(t, step("50 - exists"))
	assert.Empty(t, step("51 c assigned; 52 c assigned t-0"), "a new owner has not yet moved")
	assert.Equal(t, []string{"g moves again in t"}, step("60 c committed t-0 6"))
	assert.Empty(t, step("120 - exists"), "a reader that commits rarely must not fill the terminal")
	assert.Empty(t, step("121 c closes"))
	assert.Equal(t, []string{"g has no reader in t"}, step("122 d joins t"))
	assert.Equal(t, []string{"g reads t"},
		step("122 c left cause=disconnect; 122 d assigned t-0; 122 d fetched t-0 6..8"))
	assert.Empty(t, step("122 d committed t-0 8; 123 e joins missing group=h"))
	assert.Equal(t, []string{"h waits for the missing topic missing"}, step("160 - exists"))
}

func TestDeletionOfWaitingRecordsIsNoRecovery(t *testing.T) {
	var w Watcher
	script := received + "3 c committed t-0 2;" + late
	requireText(t, fmt.Sprint(w.Update(Analyze(parseScript(t, script)))), "not moving")
	requireText(t, fmt.Sprint(w.Update(Analyze(parseScript(t, script+"61 - trims t-0 5")))), "!moves again")
}

func TestWatcherReportsNoStartOfGroupWithoutMembers(t *testing.T) {
	loop := written + repeat(5, "{i}0 c#{i} owns t-0; {i}1 c#{i} fetched t-0 0..5; {i}9 c#{i} left")
	assert.NotContains(t, fmt.Sprint((&Watcher{}).Update(Analyze(parseScript(t, loop)))), "reads t")
}

func TestWatcherReportsWaitForDeadMemberOncePerGroup(t *testing.T) {
	a := Analyze(parseScript(t, "1 c owns t-0 u-0; 2 c closes; 3 d joins t u"))
	var w Watcher
	assert.Len(t, w.Update(a), 1)
	assert.Empty(t, w.Update(a))
}

func TestWatcherThatOmitsReadersReportsOnlyFindings(t *testing.T) {
	a := Analyze(parseScript(t, received+"3 c committed t-0 9"))
	assert.Len(t, (&Watcher{}).Update(a), 2)
	notices := (&Watcher{OmitsReaders: true}).Update(a)
	if assert.Len(t, notices, 1) {
		assert.NotNil(t, notices[0].Finding)
	}
}

func TestIsMisspelling(t *testing.T) {
	for pair, want := range map[string]bool{
		"orders ordres": true, "orders order": true, "Orders orders": true, "my-topic my_topic": true,
		"orders-1 orders-2": false, "topicA topicB": false, "in out": false, "orders payments": false,
		"my-topic mytopic": true, "orders-15 ordres-15": true, "orders orders2": false, "a-orders b-orders": false,
		"orders-a ordres-b": false, "orders-eu orders-ue": false,
	} {
		a, b, _ := strings.Cut(pair, " ")
		assert.Equal(t, want, isMisspelling(a, b), pair)
	}
}

// TestDocsAreCurrent checks the examples in docs/reference/findings.md, or rewrites them with -update. Each
// follows a comment with the name of its case, or the rule of a finding.
func TestDocsAreCurrent(t *testing.T) {
	const path = "../../../docs/reference/findings.md"
	names := strings.NewReplacer("t-", "orders-", " t ", " orders ", " t;", " orders;", " c ", " billing-1 ",
		" c#", " billing-1#", " d ", " billing-2 ", " p ", " shop ", "txn=x", "txn=checkout")
	summarize := func(script string) Summary {
		s := parseScript(t, names.Replace(script+";"))
		for i := range s.Events {
			s.Events[i].Group = strings.Replace(s.Events[i].Group, "g", "billing", 1)
		}
		for i := range s.Groups {
			s.Groups[i].Name = "billing"
		}
		return Analyze(s).Summarize(Selector{})
	}
	examples := map[string]string{}
	for _, c := range stateCases {
		examples[c.name] = summarize(c.script).String()
	}
	for _, c := range findingCases {
		if c.rules != "" && examples[c.rules] == "" {
			examples[c.rules] = summarize(c.script).Findings[0].String()
		}
	}

	have, err := os.ReadFile(path)
	require.NoError(t, err)
	const start, end = "<!-- example: ", "\n```\n"
	parts := strings.Split(string(have), start)
	for i, part := range parts[1:] {
		name, _, _ := strings.Cut(part, " -->")
		_, rest, _ := strings.Cut(part, end)
		require.NotEmpty(t, examples[name], name)
		parts[i+1] = name + " -->\n```text\n" + examples[name] + end + rest
	}
	want := strings.Join(parts, start)
	if *update {
		require.NoError(t, os.WriteFile(path, []byte(want), 0o600))
		return
	}
	require.Equal(t, want, string(have), "run: make gen")
}
