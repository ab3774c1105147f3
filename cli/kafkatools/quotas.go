package kafkatools

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"minikafka/config"
	"minikafka/internal/kclient"
	"minikafka/internal/kclient/properties"
	"minikafka/internal/lib/humanize"
)

// quotaEntityType converts an --entity-type value to the protocol's quota entity type.
func quotaEntityType(kind string) string {
	return map[string]string{"users": "user", "clients": "client-id", "ips": "ip"}[kind]
}

// describeClientQuotas returns the quotas that match exactly the given entities.
func (a *adminClient) describeClientQuotas(entities []configEntity) ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Strict = true
	for _, e := range entities {
		c := kmsg.NewDescribeClientQuotasRequestComponent()
		c.EntityType = quotaEntityType(e.kind)
		switch {
		case e.all:
			c.MatchType = kmsg.QuotasMatchTypeAny
		case e.name == "":
			c.MatchType = kmsg.QuotasMatchTypeDefault
		default:
			c.MatchType = kmsg.QuotasMatchTypeExact
			c.Match = &e.name
		}
		req.Components = append(req.Components, c)
	}
	resp, err := sendRequest(a, req)
	if err != nil {
		return nil, err
	}
	return resp.Entries, errorForCode(resp.ErrorCode, resp.ErrorMessage)
}

func describeQuotas(l *commandLine, a *adminClient, entities []configEntity) error {
	entries, err := a.describeClientQuotas(entities)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		var entityLabels, quotaValues []string
		for _, kind := range []string{"user", "client-id", "ip"} {
			for _, e := range entry.Entity {
				label := strings.Replace(kind, "user", "user-principal", 1)
				switch {
				case e.Type != kind:
				case e.Name == nil:
					entityLabels = append(entityLabels, "the default "+label)
				default:
					entityLabels = append(entityLabels, fmt.Sprintf("%s '%s'", label, *e.Name))
				}
			}
		}
		for _, v := range entry.Values {
			quotaValues = append(quotaValues, v.Key+"="+humanize.JavaFloat(v.Value, 64))
		}
		l.printf("Quota configs for %s are %s\n", strings.Join(entityLabels, ", "), strings.Join(quotaValues, ", "))
	}
	lacksCredentials := func(e configEntity) bool {
		isDefault := e.name == "" && !e.all
		return e.kind != "users" || isDefault
	}
	if slices.ContainsFunc(entities, lacksCredentials) {
		return nil
	}
	return describeScram(l, a, entities[0])
}

func describeScram(l *commandLine, a *adminClient, user configEntity) error {
	var names []string
	if !user.all {
		names = append(names, user.name)
	}
	users, err := kclient.DescribeUsers(a.ctx, a.Client, names...)
	if err != nil {
		return err
	}
	for _, u := range users {
		if u.ErrorCode == kerr.ResourceNotFound.Code {
			continue // The user has no SCRAM credentials.
		}
		if u.ErrorCode != 0 {
			l.printf(
				"Error retrieving SCRAM credential configs for user-principal '%s': ResourceNotFoundException: %s\n",
				u.User, *cmp.Or(u.ErrorMessage, new("")))
			continue
		}
		var credentials []string
		for _, c := range u.CredentialInfos {
			info := kadm.CredInfo{Mechanism: kadm.ScramMechanism(c.Mechanism), Iterations: c.Iterations}
			credentials = append(credentials, info.String())
		}
		l.printf("SCRAM credential configs for user-principal '%s' are %s\n", u.User, strings.Join(credentials, ", "))
	}
	return nil
}

// quotaConfigsByEntityType lists the valid configs of each quota entity type, with their label in
// Kafka's error messages.
var quotaConfigsByEntityType = map[string]struct { //nolint:gochecknoglobals // read-only lookup table
	label string
	names []string
}{
	"ips":     {"connection quota", []string{"connection_creation_rate"}},
	"clients": {"quota", clientQuotaNames},
	"users":   {"quota and SCRAM credential", append([]string{"SCRAM-SHA-256", "SCRAM-SHA-512"}, clientQuotaNames...)},
}

//nolint:gochecknoglobals // read-only lookup table
var clientQuotaNames = []string{
	"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate",
}

// validateQuotaNames returns an error if a config name is invalid for the entity type.
func validateQuotaNames(kind, verb string, names []string) error {
	known := quotaConfigsByEntityType[kind]
	unknown := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.Contains(known.names, name)
	})
	if len(unknown) == 0 {
		return nil
	}
	if kind == "ips" {
		verb = "added" // For IPs, Kafka's message says "added" even for deletions.
	}
	return fmt.Errorf("Only %s configs can be %s for '%s' using --bootstrap-server. Unexpected config names: %s",
		known.label, verb, kind, strings.Join(unknown, ","))
}

func alterQuotas(l *commandLine, a *adminClient, entities []configEntity, set properties.Properties) error {
	remove := l.configsToDelete()
	kind := entities[0].kind
	if len(entities) == 2 {
		kind = "clients"
	}
	added := slices.Sorted(maps.Keys(set))
	if err := cmp.Or(
		validateQuotaNames(kind, "added", added), validateQuotaNames(kind, "deleted", remove),
	); err != nil {
		return err
	}
	scram := func(name string) bool { return strings.HasPrefix(name, "SCRAM") }
	if slices.ContainsFunc(slices.Concat(added, remove), scram) {
		if entities[0].name == "" {
			return errors.New("The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials using --bootstrap-server.")
		}
		if err := alterScram(a, entities[0].name, set, remove); err != nil {
			return err
		}
		l.printConfigUpdated(entities[0])
		return nil
	}
	entry := kmsg.NewAlterClientQuotasRequestEntry()
	for _, e := range entities {
		re := kmsg.NewAlterClientQuotasRequestEntryEntity()
		re.Type = quotaEntityType(e.kind)
		if e.name != "" {
			re.Name = &e.name
		}
		entry.Entity = append(entry.Entity, re)
	}
	for _, name := range added {
		value, err := strconv.ParseFloat(set[name], 64)
		if err != nil {
			return fmt.Errorf("Cannot parse quota configuration value for %s: %s", name, set[name])
		}
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: name, Value: value})
	}
	for _, name := range remove {
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: name, Remove: true})
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = append(req.Entries, entry)
	if _, err := sendChecked(a, req); err != nil {
		return err
	}
	l.printConfigUpdated(entities[0])
	return nil
}

// alterScram sets or deletes a user's SCRAM credentials. Values have the form
// iterations=8192,password=secret.
func alterScram(a *adminClient, user string, set properties.Properties, remove []string) error {
	mechanisms := map[string]kadm.ScramMechanism{"SCRAM-SHA-256": kadm.ScramSha256, "SCRAM-SHA-512": kadm.ScramSha512}
	var deletions []kadm.DeleteSCRAM
	var additions []kadm.UpsertSCRAM
	for _, name := range remove {
		if mechanisms[name] == 0 {
			return errors.New("Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.")
		}
		deletions = append(deletions, kadm.DeleteSCRAM{User: user, Mechanism: mechanisms[name]})
	}
	for name, value := range set {
		if mechanisms[name] == 0 {
			return errors.New("Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.")
		}
		match := regexp.MustCompile(`^(?:iterations=(-?[0-9]*),)?password=(.*)$`).FindStringSubmatch(value)
		if match == nil {
			return fmt.Errorf("Invalid credential property %s=%s", name, value)
		}
		if config.HasPlaceholder(match[2]) { // The name of the variable would become a guessable password.
			return fmt.Errorf("the password for %s contains an unresolved ${...} placeholder; pass the password itself",
				name)
		}
		iterations := int64(4096)
		if match[1] != "" && match[1] != "-1" {
			iterations, _ = strconv.ParseInt(match[1], 10, 32)
		}
		if iterations < 4096 {
			return fmt.Errorf("Iterations %d is less than the minimum 4096 required for %s", iterations, name)
		}
		additions = append(additions, kadm.UpsertSCRAM{
			User:       user,
			Mechanism:  mechanisms[name],
			Iterations: int32(iterations),
			Password:   match[2],
		})
	}
	altered, err := kadm.NewClient(a.Client).AlterUserSCRAMs(a.ctx, deletions, additions)
	if err != nil {
		return err
	}
	for _, u := range altered {
		if u.Err != nil {
			return fmt.Errorf("%s: %w", u.ErrMessage, u.Err)
		}
	}
	return nil
}
