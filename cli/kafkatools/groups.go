package kafkatools

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Groups is kafka-groups.
func Groups() *cobra.Command {
	return command("groups", "This tool helps to list groups of all types.", func(f *pflag.FlagSet) {
		connection(f)
		f.Bool("list", false, "list groups")
		f.String("group-type", "", "only groups of this type: classic, consumer, share, streams")
		f.String("protocol", "", "only groups of this protocol type")
		f.Bool("consumer", false, "only groups of consumers")
		f.Bool("share", false, "only share groups")
		f.Bool("streams", false, "only streams groups")
	}, func(l *line) error {
		switch {
		case !l.has("bootstrap-server"):
			return l.usage("Missing required option(s) [bootstrap-server]")
		case !l.has("list"):
			return l.usage("Command must include exactly one action: --list.")
		case l.has("group-type") && !slices.Contains([]string{"classic", "consumer", "share", "streams"}, strings.ToLower(l.value("group-type"))):
			return errors.New("--group-type must be a valid group type.")
		}
		filters := []string{"consumer", "share", "streams"}
		for _, filter := range filters {
			others := slices.DeleteFunc(slices.Clone(filters), func(f string) bool { return f == filter })
			if err := l.forbid(filter, append([]string{"group-type", "protocol"}, others...)...); err != nil {
				return err
			}
		}
		if err := listAllGroups(l); err != nil {
			l.printf("Error while executing groups command : %v\n", err)
			return errSaid
		}
		return nil
	})
}

func listAllGroups(l *line) error {
	a, err := l.admin()
	if err != nil {
		return err
	}
	defer a.close()
	resp, err := ask[*kmsg.ListGroupsResponse](a, kmsg.NewPtrListGroupsRequest())
	if err != nil {
		return err
	}
	if err := refusal(resp.ErrorCode, nil); err != nil {
		return err
	}
	slices.SortFunc(resp.Groups, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
	rows, width := [][]string{{"GROUP", "TYPE", "PROTOCOL"}}, 20
	for _, g := range resp.Groups {
		kind := strings.ToLower(g.GroupType)
		ofConsumers := kind == "consumer" || kind == "classic" && (g.ProtocolType == "consumer" || g.ProtocolType == "")
		if l.has("group-type") && kind != strings.ToLower(l.value("group-type")) || l.has("protocol") && g.ProtocolType != l.value("protocol") ||
			l.has("consumer") && !ofConsumers || l.has("share") && kind != "share" || l.has("streams") && kind != "streams" {
			continue
		}
		row := []string{g.Group, capital(g.GroupType), g.ProtocolType}
		for _, field := range row {
			width = max(width, len(field))
		}
		rows = append(rows, row)
	}
	for _, row := range rows {
		l.printf("%-*s %-*s %-*s\n", width, row[0], width, row[1], width, row[2])
	}
	return nil
}
