package config

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func entryNamed(entries []Entry, name string) *Entry {
	if i := slices.IndexFunc(entries, func(e Entry) bool { return e.Name == name }); i >= 0 {
		return &entries[i]
	}
	return nil
}

func TestInternalConfigsAreDescribedOnlyIfSet(t *testing.T) {
	v := New(nil)
	for name, describe := range map[string]func(map[string]string) []Entry{
		"internal.segment.bytes":          v.DescribeTopic,
		"streams.task.offset.interval.ms": v.DescribeGroup,
		"streams.acceptable.recovery.lag": v.DescribeGroup,
		"streams.num.warmup.replicas":     v.DescribeGroup,
	} {
		defaults := describe(nil)
		require.Nil(t, entryNamed(defaults, name))
		entries := describe(map[string]string{name: "17"})
		require.Equal(t, "17", *entryNamed(entries, name).Value)
		require.Equal(t, defaults, slices.DeleteFunc(entries, func(e Entry) bool { return e.Name == name }))
	}
}

func TestStreamsGroupAppliesInternalOverrides(t *testing.T) {
	c := New(nil).StreamsGroup(nil)
	require.Equal(t, time.Minute, c.TaskOffsetInterval)
	require.EqualValues(t, 10000, c.AcceptableRecoveryLag)

	c = New(nil).StreamsGroup(map[string]string{
		"streams.task.offset.interval.ms": "1",
		"streams.acceptable.recovery.lag": "5000000000",
		"streams.num.standby.replicas":    "9",
	})
	require.Equal(t, 15*time.Second, c.TaskOffsetInterval, "clamped to the broker's minimum")
	require.EqualValues(t, int64(5000000000), c.AcceptableRecoveryLag)
	require.Equal(t, 2, c.StandbyReplicas, "clamped to the broker's maximum")
}

func TestValidateGroupChecksInternalBounds(t *testing.T) {
	require.EqualError(t, New(nil).ValidateGroup(map[string]string{"streams.task.offset.interval.ms": "1"}),
		"streams.task.offset.interval.ms must be greater than or equal to 15000")
	require.EqualError(t, New(nil).ValidateGroup(map[string]string{"streams.num.warmup.replicas": "25"}),
		"streams.num.warmup.replicas must be less than or equal to 20")
}

func TestValidateGroupRequiresSessionAboveHeartbeat(t *testing.T) {
	for _, family := range []string{"consumer", "share", "streams"} {
		v := New(map[string]string{"group." + family + ".max.heartbeat.interval.ms": "55000"})
		session := family + ".session.timeout.ms"
		heartbeat := family + ".heartbeat.interval.ms"
		require.EqualError(t, v.ValidateGroup(map[string]string{heartbeat: "45000"}),
			session+" must be greater than "+heartbeat)
		require.NoError(t, v.ValidateGroup(map[string]string{heartbeat: "45000", session: "45001"}))
	}
}

func TestGroupOverrideKeepsDefaultAsSynonym(t *testing.T) {
	const name = "share.auto.offset.reset"
	e := entryNamed(New(nil).DescribeGroup(map[string]string{name: "earliest"}), name)
	require.Equal(t, []Synonym{{name, new("earliest"), GroupSource}, {name, new("latest"), DefaultSource}}, e.Synonyms)
}

func TestUnknownStreamsAssignorHasKafkaMessage(t *testing.T) {
	err := New(nil).CheckChangeSupported(GroupScope, nil, map[string]string{"streams.assignor.name": "x"})
	require.ErrorContains(t, err, "'x' is not a registered task assignor")
}
