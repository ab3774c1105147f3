package keystores

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// store returns the properties of a file whose type is its extension. kind is "key" or "trust".
func store(kind, file string, more ...string) string {
	format := map[string]string{".p12": "PKCS12", ".jks": "JKS", ".jceks": "JCEKS", ".pem": "PEM"}[filepath.Ext(file)]
	text := fmt.Sprintf("ssl.%[1]sstore.location=%s\nssl.%[1]sstore.type=%[3]s\n", kind, file, format)
	if format != "PEM" {
		text += fmt.Sprintf("ssl.%sstore.password=%s\n", kind, password)
	}
	return text + strings.Join(more, "\n")
}

func withoutPassword(properties string) string {
	return strings.Replace(properties, "ssl.truststore.password="+password, "", 1)
}

func TestStoresLoadAsInKafka(t *testing.T) {
	w := newWorkshop(t)
	const newKey = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:"
	w.run(
		newKey+"P-256 -subj /CN=root -keyout root.key -out root.crt",
		newKey+"P-256 -subj /CN=ca -keyout ca.key -out ca.crt -CA root.crt -CAkey root.key",
		newKey+"P-256 -subj /CN=a -keyout a.key -out a.crt -CA ca.crt -CAkey ca.key",
		newKey+"P-384 -subj /CN=b -keyout b.key -out b.crt",
		newKey+"brainpoolP256r1 -subj /CN=odd -keyout odd.key -out odd.crt",
		"openssl pkcs12 -export -in b.crt -inkey b.key -name b -out b.p12",
		"openssl pkcs12 -export -in odd.crt -inkey odd.key -name odd -out odd.p12",
	)
	w.write("a.pem", w.read("a.key", "a.crt", "ca.crt", "root.crt"))
	w.run("openssl pkcs12 -export -in a.pem -name a -out a.p12")
	w.checkKeytool()
	w.checkOpenSSL()
	w.checkPEM()
	w.checkRejected()
}

// same requires that both implementations load the properties, with the same result.
func (w *workshop) same(properties ...string) {
	w.Helper()
	for _, text := range properties {
		kafka, ours := w.load(text)
		assert.Regexp(w, "^(key|trusts) CN=", kafka, text)
		assert.Equal(w, kafka, ours, text)
	}
}

// convertible requires that Mini Kafka rejects a file, and loads it after the command in its error.
func (w *workshop) convertible(kind, file, converted string, more ...string) {
	w.Helper()
	_, ours := w.load(store(kind, file, more...))
	command := regexp.MustCompile(`(keytool|openssl) [^;)]*`).FindString(ours)
	if assert.NotEmpty(w, command, "%s: %s", file, ours) {
		w.run(strings.NewReplacer("NEW_FILE", converted, "FILE", file).Replace(command))
		if strings.HasPrefix(command, "openssl pkcs8") {
			w.write(converted, w.read(converted, "b.crt"))
		}
		w.same(store(kind, converted, more...))
	}
}

func (w *workshop) checkKeytool() {
	copyTo := func(from, to, flags string) {
		w.run(fmt.Sprintf("keytool -importkeystore -srckeystore %s -destkeystore %s %s", from, to, flags))
	}
	for file, flags := range map[string]string{"two.p12": "", "two.jks": "-deststoretype JKS"} {
		copyTo("a.p12", file, flags)
		copyTo("b.p12", file, flags)
		w.run("keytool -importcert -alias root -file root.crt -keystore " + file)
		w.same(store("key", file), store("trust", file))
		copyTo("odd.p12", file, flags)
		w.convertible("key", file, file)
	}
	w.same(withoutPassword(store("trust", "two.jks")), store("key", "two.p12", "ssl.keystore.type=JKS "))
	for i, properties := range []string{
		"legacy=true",
		"macAlgorithm=NONE",
		"macAlgorithm=HmacPBESHA384 certProtectionAlgorithm=NONE",
		"macAlgorithm=HmacPBESHA512/256 keyProtectionAlgorithm=PBEWithHmacSHA512AndAES_128",
		"keyProtectionAlgorithm=PBEWithSHA1AndRC2_128 certProtectionAlgorithm=PBEWithHmacSHA1AndAES_256",
	} {
		file := fmt.Sprintf("algorithms%d.p12", i)
		copyTo("two.p12", file, strings.ReplaceAll(" "+properties, " ", " -J-Dkeystore.pkcs12."))
		w.same(store("key", file), store("trust", file))
	}
	w.same(withoutPassword(store("trust", "algorithms2.p12")))
	copyTo("two.p12", "rc4.p12", "-J-Dkeystore.pkcs12.certProtectionAlgorithm=PBEWithSHA1AndRC4_128")
	w.convertible("trust", "rc4.p12", "from-rc4.p12")

	copyTo("a.p12", "unicode.jks",
		"-deststoretype JKS -srcalias a -deststorepass pässwörd -destkeypass 密码密码密码")
	w.same(store("key", "unicode.jks", `ssl.keystore.password=p\u00e4ssw\u00f6rd`,
		"ssl.key.password="+strings.Repeat(`\u5bc6\u7801`, 3)))

	copyTo("two.p12", "two.jceks", "-deststoretype JCEKS")
	w.same(store("trust", "two.jceks"))
	w.convertible("key", "two.jceks", "from-jceks.p12")
	w.run("keytool -genseckey -alias secret -keyalg AES -keysize 128 -keystore two.jceks -keypass " + password)
	w.convertible("trust", "two.jceks", "with-secret.p12")
	w.same(store("key", "with-secret.p12"))

	w.run("keytool -importcert -alias odd -file odd.crt -keystore two.p12")
	w.same(store("key", "two.p12"))
	_, ours := w.load(store("trust", "two.p12"))
	require.Contains(w, ours, "trusts CN=root")
	require.Contains(w, ours, `truststore two.p12: skipped entry "odd" (CN=odd): x509: unsupported elliptic curve`)
}

func (w *workshop) checkOpenSSL() {
	for i, flags := range []string{"", "-legacy", "-nomac", "-certpbe NONE -macalg sha512", "-caname ca -caname root"} {
		file := fmt.Sprintf("openssl%d.p12", i)
		w.run("openssl pkcs12 -export -in a.pem -out " + file + " " + flags)
		w.same(store("key", file), store("trust", file))
	}
	w.run("openssl pkcs12 -export -in a.pem -out empty.p12 -passout pass:")
	w.same(store("key", "empty.p12", "ssl.keystore.password="), store("trust", "empty.p12", "ssl.truststore.password="))
	w.run("openssl x509 -in root.crt -outform DER -out der.pem", "openssl x509 -in root.crt -outform DER -out der.p12")
	w.convertible("trust", "der.pem", "from-der.pem")
	w.convertible("trust", "der.p12", "from-der.p12")

	const keyPassword = "ssl.key.password=" + password
	encrypt := func(command string) string {
		w.run("openssl " + command + " -provider default -provider legacy -in b.key -out encrypted.key")
		return w.write("encrypted.pem", w.read("encrypted.key", "b.crt"))
	}
	for _, flags := range []string{"", "-v1 PBE-SHA1-3DES", "-v1 PBE-SHA1-RC2-40", "-v2 aes128 -v2prf hmacWithSHA1"} {
		w.same(store("key", encrypt("pkcs8 -topk8 "+flags), keyPassword))
	}
	for _, command := range []string{
		"pkcs8 -topk8 -v1 PBE-MD5-DES", "pkcs8 -topk8 -v1 PBE-SHA1-RC4-128", "ec -aes128",
	} {
		w.convertible("key", encrypt(command), "converted.pem", keyPassword)
	}

	// Kafka rejects these keys. Their meaning is clear, and cert-manager and librdkafka's users have them.
	for _, command := range []string{"ec", "pkcs8 -topk8 -scrypt", "pkcs8 -topk8 -v2 des3"} {
		kafka, ours := w.load(store("key", encrypt(command), keyPassword))
		assert.Regexp(w, "^rejected", kafka, command)
		assert.Equal(w, "key CN=b", ours, command)
	}
}

func (w *workshop) checkPEM() {
	key, chain, cas := w.read("a.key"), w.read("a.crt", "ca.crt"), w.read("root.crt", "b.crt")
	for _, vary := range []func(string) string{
		strings.NewReplacer("\n", "\r\n").Replace,
		strings.NewReplacer("\n", "\n  ").Replace,
		strings.NewReplacer("\n", "\n\n").Replace,
		strings.NewReplacer("BEGIN CERTIFICATE-----\n", "BEGIN CERTIFICATE-----\nComment: a-b\n\n").Replace,
		func(text string) string { return "\ufeff" + strings.TrimSpace(text) },
		func(text string) string { return "Bag Attributes\n    friendlyName: caf\xe9\n" + text },
	} {
		w.same(store("key", w.write("key.pem", vary(chain+key))), store("trust", w.write("trust.pem", vary(cas))))
	}
	for _, separator := range []string{" \\\n", " \\\n    ", `\n`, "\\n\\\n", " "} {
		inline := func(text string) string { return strings.ReplaceAll(strings.TrimSpace(text), "\n", separator) }
		// Of several certificates on one line, Kafka reads only the last.
		w.same("ssl.keystore.type=PEM\nssl.keystore.key="+inline(key)+
			"\nssl.keystore.certificate.chain="+inline(w.read("a.crt")),
			"ssl.truststore.type=PEM\nssl.truststore.certificates="+inline(w.read("root.crt")))
	}
	w.run("openssl x509 -in root.crt -addtrust serverAuth -addreject emailProtection -out trusted.pem",
		"openssl x509 -in b.crt -addreject serverAuth -out distrusted.pem")
	w.same(store("trust", "trusted.pem"), store("trust", "a.pem"))
	_, ours := w.load(store("trust", "distrusted.pem"))
	assert.Contains(w, ours, "its trust settings reject it for TLS")
}

func (w *workshop) checkRejected() {
	damage := func(file string) string {
		data := []byte(w.read(file))
		data[len(data)/2] ^= 1
		return w.write("damaged"+filepath.Ext(file), string(data))
	}
	inlineCA := "ssl.truststore.certificates=" + strings.ReplaceAll(w.read("root.crt"), "\n", " ")
	for text, reason := range map[string]string{
		store("key", "two.p12", "ssl.keystore.password=wrong"):      "check ssl.keystore.password",
		store("trust", "two.jks", "ssl.truststore.password=wrong"):  "check ssl.truststore.password",
		store("key", "two.jks", "ssl.key.password=wrong"):           `entry "a": failed to decrypt`,
		store("key", "algorithms1.p12", "ssl.keystore.password=no"): "wrong password",
		store("trust", damage("algorithms2.p12")):                   "corrupt",
		store("trust", damage("two.jks")):                           "corrupt",
		store("trust", w.write("text.jks", w.read("root.crt"))):     "set ssl.truststore.type=PEM",
		store("trust", w.write("short.p12", w.read("a.p12")[:99])):  "malformed",
		store("trust", w.write("empty.pem", "")):                    "no certificate found",
		store("key", w.write("keys.pem", w.read("a.pem", "b.key"))): "found 2 private keys",
		store("key", w.write("lone.pem", w.read("a.key"))):          "no certificate matches",
		store("trust", "a.pem", inlineCA):                           "remove one",
		"ssl.truststore.password=" + password:                       "trust store is not specified",
	} {
		kafka, ours := w.load(text)
		assert.Regexp(w, "^rejected", kafka, text)
		assert.Regexp(w, "^rejected.*"+regexp.QuoteMeta(reason), ours, text)
	}
}
