package security

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"

	"minikafka/config"
	"minikafka/metadata"
)

// Forms of kafka-storage's --add-scram.
//
//nolint:gochecknoglobals // never changed
var (
	newUser       = lazyRegexp(`^(SCRAM-SHA-256|SCRAM-SHA-512)=\[(.*)\]$`)
	newUserOption = lazyRegexp(`(?:^|,)\s*(name|password|iterations|salt|saltedpassword)=(?:"([^"]*)"|([^,]*))`)
)

// NewUser reads SCRAM-SHA-256=[name=alice,password=pw,iterations=8192], or with salt and saltedpassword in Base64 in the password's
// place. Errors never show the password.
func NewUser(text string) (*metadata.UserScramCredentialRecord, error) {
	m := newUser().FindStringSubmatch(text)
	if m == nil {
		return nil, errors.New("a new user is written SCRAM-SHA-256=[name=alice,password=…]")
	}
	options := map[string]string{"iterations": strconv.Itoa(LeastIterations)}
	for _, o := range newUserOption().FindAllStringSubmatch(m[2], -1) {
		options[o[1]] = o[2] + o[3]
	}
	name := options["name"]
	if name == "" {
		return nil, errors.New("You must supply 'name' to add-scram") //nolint:staticcheck // Kafka's text
	}
	iterations, err := strconv.ParseInt(options["iterations"], 10, 32)
	if err != nil || iterations < LeastIterations || iterations > MostIterations {
		return nil, fmt.Errorf("user %s: iterations must be from %d to %d", name, LeastIterations, MostIterations)
	}
	salt, err := base64.StdEncoding.DecodeString(options["salt"])
	if err != nil {
		return nil, fmt.Errorf("user %s: the salt is not Base64", name)
	}
	if len(salt) == 0 {
		salt = []byte(rand.Text())
	}
	password, given := options["password"], options["saltedpassword"]
	if (password == "") == (given == "") {
		return nil, fmt.Errorf("user %s: one of password and saltedpassword must be given", name)
	}
	if config.HasPlaceholder(password) {
		return nil, fmt.Errorf("user %s: password contains an unresolved ${...} placeholder; pass the password itself, or salt and saltedpassword", name)
	}
	id, salted, err := saltPassword(m[1], password, salt, int(iterations))
	if given != "" {
		salted, err = base64.StdEncoding.DecodeString(given)
	}
	if err != nil {
		return nil, fmt.Errorf("user %s: the salted password cannot be used", name)
	}
	return metadata.NewScramCredential(name, id, salt, salted, int32(iterations)), nil
}

// UserOf is the user as whom a login with SCRAM comes to others; nil: it is another mechanism's.
func UserOf(mechanism string, l Login) *metadata.UserScramCredentialRecord {
	if mechanism != ScramSHA256 && mechanism != ScramSHA512 {
		return nil
	}
	salt := []byte(rand.Text())
	id, salted, err := saltPassword(mechanism, l.Options["password"], salt, LeastIterations)
	if err != nil {
		return nil
	}
	return metadata.NewScramCredential(l.Options["username"], id, salt, salted, LeastIterations)
}

// saltPassword is the slow part of SCRAM, and the mechanism's number in the metadata.
func saltPassword(mechanism, password string, salt []byte, iterations int) (id int8, salted []byte, err error) {
	if mechanism == ScramSHA512 {
		salted, err = pbkdf2.Key(sha512.New, password, salt, iterations, sha512.Size)
		return metadata.ScramSHA512, salted, err
	}
	salted, err = pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	return metadata.ScramSHA256, salted, err
}
