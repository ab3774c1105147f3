package kafkatools

import (
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DelegationTokens is kafka-delegation-tokens.
func DelegationTokens() *cobra.Command {
	return command("delegation-tokens", "This tool helps to create, renew, expire, or describe delegation tokens.", func(f *pflag.FlagSet) {
		connection(f)
		f.Bool("create", false, "make a token, for oneself or for --owner-principal")
		f.Bool("renew", false, "put off the end of the token with this --hmac")
		f.Bool("expire", false, "set the end of the token with this --hmac")
		f.Bool("describe", false, "show the tokens that one may see, or those of --owner-principal")
		f.StringArray("owner-principal", nil, "a user, as User:alice")
		f.StringArray("renewer-principal", nil, "who may renew the token as well, as User:bob")
		f.Int64("max-life-time-period", -1, "how old the token can become, in milliseconds; -1: delegation.token.max.lifetime.ms")
		f.Int64("renew-time-period", -1, "when the token ends from now on, in milliseconds; -1: delegation.token.expiry.time.ms")
		f.Int64("expiry-time-period", -1, "when the token ends from now on, in milliseconds; -1: at once")
		f.String("hmac", "", "the token's secret")
	}, delegationTokens)
}

func delegationTokens(l *line) error {
	actions := []struct {
		name           string
		do             func(*line, *admin) error
		needs, forbids []string
	}{
		{"create", createToken, []string{"max-life-time-period"}, []string{"hmac", "renew-time-period", "expiry-time-period"}},
		{"renew", renewToken, []string{"hmac", "renew-time-period"}, []string{"renewer-principal", "max-life-time-period", "expiry-time-period", "owner-principal"}},
		{"expire", expireToken, []string{"hmac", "expiry-time-period"}, []string{"renewer-principal", "max-life-time-period", "renew-time-period", "owner-principal"}},
		{"describe", describeTokens, nil, []string{"renewer-principal", "max-life-time-period", "hmac", "renew-time-period", "expiry-time-period"}},
	}
	if l.count("create", "renew", "expire", "describe") != 1 {
		return l.usage("Command must include exactly one action: --create, --renew, --expire or --describe")
	}
	for _, action := range actions {
		if !l.has(action.name) {
			continue
		}
		if err := l.need(append([]string{"bootstrap-server", "command-config"}, action.needs...)...); err != nil {
			return err
		}
		if err := l.forbid(action.name, action.forbids...); err != nil {
			return err
		}
		return asks(action.do)(l)
	}
	return nil
}

// who is a principal of the command line, "User:alice".
type who struct{ kind, name string }

func (w who) String() string { return w.kind + ":" + w.name }

func (l *line) principals(option string) ([]who, error) {
	list := []who{}
	for _, text := range l.values(option) {
		kind, name, ok := strings.Cut(strings.TrimSpace(text), ":")
		if !ok {
			return nil, fmt.Errorf("expected a string in format principalType:principalName but got %s", text)
		}
		list = append(list, who{kind, name})
	}
	return list, nil
}

// listed is a list as Java prints one.
func listed(list []who) string { return strings.ReplaceAll(fmt.Sprint(list), " ", ", ") }

func (l *line) period(name string) int64 {
	ms, _ := l.flags.GetInt64(name)
	return ms
}

// tokenAnswer asks for an answer whose error, if it has one, is printed with Java's class.
func tokenAnswer[R kmsg.Response](a *admin, req kmsg.Request, code func(R) int16) (R, error) {
	resp, err := ask[R](a, req)
	if err != nil {
		return resp, err
	}
	return resp, thrown(refusal(code(resp), nil))
}

func createToken(l *line, a *admin) error {
	renewers, err := l.principals("renewer-principal")
	if err != nil {
		return err
	}
	owners, err := l.principals("owner-principal")
	if err != nil {
		return err
	}
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	req.MaxLifetimeMillis = l.period("max-life-time-period")
	for _, r := range renewers {
		req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: r.kind, PrincipalName: r.name})
	}
	if len(owners) > 0 {
		req.OwnerPrincipalType, req.OwnerPrincipalName = &owners[0].kind, &owners[0].name
	}
	l.printf("Calling create token operation with renewers :%s , max-life-time-period :%d\n", listed(renewers), req.MaxLifetimeMillis)
	resp, err := tokenAnswer(a, req, func(r *kmsg.CreateDelegationTokenResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	l.printf("Created delegation token with tokenId : %s\n", resp.TokenID)
	token := kmsg.DescribeDelegationTokenResponseTokenDetail{
		PrincipalType: resp.PrincipalType, PrincipalName: resp.PrincipalName,
		TokenRequesterPrincipalType: resp.TokenRequesterPrincipalType, TokenRequesterPrincipalName: resp.TokenRequesterPrincipalName,
		IssueTimestamp: resp.IssueTimestamp, ExpiryTimestamp: resp.ExpiryTimestamp, MaxTimestamp: resp.MaxTimestamp, TokenID: resp.TokenID, HMAC: resp.HMAC,
	}
	for _, r := range renewers {
		token.Renewers = append(token.Renewers, kmsg.DescribeDelegationTokenResponseTokenDetailRenewer{PrincipalType: r.kind, PrincipalName: r.name})
	}
	l.tokens([]kmsg.DescribeDelegationTokenResponseTokenDetail{token})
	return nil
}

// tokens prints Kafka's table of tokens.
func (l *line) tokens(list []kmsg.DescribeDelegationTokenResponseTokenDetail) {
	const row = "\n%-15s %-30s %-15s %-15s %-25s %-15s %-15s %-15s\n"
	l.printf(row, "TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE")
	for _, t := range list {
		renewers := []who{}
		for _, r := range t.Renewers {
			renewers = append(renewers, who{r.PrincipalType, r.PrincipalName})
		}
		l.printf(row, t.TokenID, base64.StdEncoding.EncodeToString(t.HMAC), who{t.PrincipalType, t.PrincipalName},
			who{t.TokenRequesterPrincipalType, t.TokenRequesterPrincipalName}, listed(renewers), minute(t.IssueTimestamp), minute(t.ExpiryTimestamp), minute(t.MaxTimestamp))
	}
}

func minute(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02T15:04") }

// secret is the token's, of the command line.
func (l *line) secret() ([]byte, error) {
	secret, err := base64.StdEncoding.DecodeString(l.value("hmac"))
	if err != nil {
		return nil, fmt.Errorf("--hmac is not Base64: %w. Copy the column HMAC of --describe", err)
	}
	return secret, nil
}

func renewToken(l *line, a *admin) (err error) {
	req := kmsg.NewPtrRenewDelegationTokenRequest()
	req.RenewTimeMillis = l.period("renew-time-period")
	l.printf("Calling renew token operation with hmac :%s , renew-time-period :%d\n", l.value("hmac"), req.RenewTimeMillis)
	if req.HMAC, err = l.secret(); err != nil {
		return err
	}
	resp, err := tokenAnswer(a, req, func(r *kmsg.RenewDelegationTokenResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	l.printf("Completed renew operation. New expiry date : %s", minute(resp.ExpiryTimestamp))
	return nil
}

func expireToken(l *line, a *admin) (err error) {
	req := kmsg.NewPtrExpireDelegationTokenRequest()
	req.ExpiryPeriodMillis = l.period("expiry-time-period")
	l.printf("Calling expire token operation with hmac :%s , expire-time-period :%d\n", l.value("hmac"), req.ExpiryPeriodMillis)
	if req.HMAC, err = l.secret(); err != nil {
		return err
	}
	resp, err := tokenAnswer(a, req, func(r *kmsg.ExpireDelegationTokenResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	l.printf("Completed expire operation. New expiry date : %s", minute(resp.ExpiryTimestamp))
	return nil
}

// describeTokens shows all that the client may see where no owner is named. Kafka's tool then asks for those of nobody.
func describeTokens(l *line, a *admin) error {
	owners, err := l.principals("owner-principal")
	if err != nil {
		return err
	}
	req := kmsg.NewPtrDescribeDelegationTokenRequest()
	for _, o := range owners {
		req.Owners = append(req.Owners, kmsg.DescribeDelegationTokenRequestOwner{PrincipalType: o.kind, PrincipalName: o.name})
	}
	if len(owners) == 0 {
		l.printf("Calling describe token operation for current user.\n")
	} else {
		l.printf("Calling describe token operation for owners: %s\n", listed(owners))
	}
	resp, err := tokenAnswer(a, req, func(r *kmsg.DescribeDelegationTokenResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	l.printf("Total number of tokens : %d", len(resp.TokenDetails))
	l.tokens(resp.TokenDetails)
	return nil
}
