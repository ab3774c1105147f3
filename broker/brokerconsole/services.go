package brokerconsole

import (
	"cmp"
	"fmt"
	"strings"

	"minikafka/admin/connect"
	"minikafka/admin/schema"
	"minikafka/config"
	"minikafka/internal/kclient/properties"
)

// services holds the clients of the HTTP services that the console uses. A client is nil without a URL.
type services struct {
	registry *schema.Client
	connect  *connect.Client
}

func newServices(v *config.Values) (s services, err error) {
	if s.registry, err = consoleRegistry(v); err != nil {
		return s, err
	}
	s.connect, err = newServiceClient(v, connect.New, serviceConfigs{
		config.HTTPConsoleConnectURL, config.HTTPConsoleConnectConfig, config.HTTPConsoleConnectUserInfo,
		connect.URLProperty, connect.UserInfoProperty,
	})
	return s, err
}

// consoleRegistry returns the console's external schema registry, or nil if it uses the built-in one.
func consoleRegistry(v *config.Values) (*schema.Client, error) {
	return newServiceClient(v, schema.New, serviceConfigs{
		config.HTTPConsoleRegistryURL, config.HTTPConsoleRegistryConfig, config.HTTPConsoleRegistryUserInfo,
		schema.URLProperty, schema.UserInfoProperty,
	})
}

// hasConnectCredentials reports whether the console may have a password or a certificate for Kafka Connect.
func hasConnectCredentials(v *config.Values) bool {
	return config.Get(v, config.HTTPConsoleConnectUserInfo) != "" ||
		config.Get(v, config.HTTPConsoleConnectConfig) != ""
}

// serviceConfigs names the broker configs of a service, and the client properties that they set.
type serviceConfigs struct {
	url, file                     config.Key[string]
	userInfo                      config.Key[config.Password]
	urlProperty, userInfoProperty string
}

// newServiceClient calls newClient with the properties that the configs select. It returns nil without a URL.
func newServiceClient[C any](
	v *config.Values, newClient func(properties.Properties) (*C, error), keys serviceConfigs,
) (*C, error) {
	url, file, userInfo := config.Get(v, keys.url), config.Get(v, keys.file), string(config.Get(v, keys.userInfo))
	switch {
	case url == "" && file+userInfo != "":
		return nil, fmt.Errorf("%s and %s require %s", keys.userInfo.Name(), keys.file.Name(), keys.url.Name())
	case url == "":
		return nil, nil
	case strings.Contains(url, "@"): // DescribeConfigs would show the password.
		return nil, fmt.Errorf("%s must not contain credentials; set %s", keys.url.Name(), keys.userInfo.Name())
	}
	props, err := properties.Read(file)
	if err == nil {
		err = props.ResolveReferences()
	}
	if err != nil {
		return nil, fmt.Errorf("invalid %s: %w", keys.file.Name(), err)
	}
	props[keys.urlProperty] = url
	props[keys.userInfoProperty] = cmp.Or(userInfo, props[keys.userInfoProperty])
	client, err := newClient(props)
	if err != nil {
		return nil, fmt.Errorf("invalid settings for %s: %w", keys.url.Name(), err)
	}
	return client, nil
}
