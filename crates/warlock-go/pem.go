package warlock

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
)

const pemBegin, pemEnd = "-----BEGIN ", "-----END "

// tlsOf returns the TLS settings in the sections of a credentials file, or nil if there are none.
func tlsOf(parts map[string]string) (config *tls.Config, err error) {
	ca, certificate, key := parts["ca"], parts["certificate"], parts["key"]
	if ca == "" && certificate == "" && key == "" {
		return nil, nil
	}
	config = &tls.Config{}
	if ca != "" {
		if config.RootCAs, err = parseAuthorities(ca); err != nil {
			return nil, err
		}
	}
	if key == "" {
		key = certificate // The output of `cert issue` has both.
	}
	if key != "" {
		separate := strings.NewReplacer("----------", "-----\n-----").Replace
		pair, err := tls.X509KeyPair([]byte(separate(certificate)), []byte(separate(key)))
		if err != nil {
			return nil, fmt.Errorf("give a client certificate and its key, in plain PEM: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}

// parseAuthorities uses every block or fails. The package encoding/pem skips what it cannot read.
func parseAuthorities(section string) (*x509.CertPool, error) {
	pool, blocks := x509.NewCertPool(), strings.Split(section, pemBegin)
	if len(blocks) == 1 {
		return nil, errors.New("[ca] holds no certificate in PEM")
	}
	for index, block := range blocks[1:] {
		authority, err := parseAuthority(block)
		if err != nil {
			return nil, fmt.Errorf("certificate %d of [ca] cannot be used: %w", index+1, err)
		}
		pool.AddCert(authority)
	}
	if strings.Count(section, pemEnd) >= len(blocks) {
		return nil, errors.New("a certificate of [ca] has no BEGIN line")
	}
	return pool, nil
}

func parseAuthority(block string) (*x509.Certificate, error) {
	label, rest, _ := strings.Cut(block, "-----")
	if !contains([]string{"CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"}, label) {
		return nil, errors.New("the block is not a certificate")
	}
	body, _, hasEnd := strings.Cut(rest, pemEnd+label+"-----")
	if !hasEnd {
		return nil, errors.New("the block has no END line")
	}
	der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(body), ""))
	if err != nil {
		return nil, err
	}
	var certificate, trust asn1.RawValue
	if der, err = asn1.Unmarshal(der, &certificate); err != nil {
		return nil, errors.New("the block is damaged")
	}
	// OpenSSL's trust settings follow. Their element [0] lists the uses that it is rejected for.
	if _, err := asn1.Unmarshal(der, &trust); err == nil {
		for settings := trust.Bytes; len(settings) > 0 && err == nil; {
			var setting asn1.RawValue
			settings, err = asn1.Unmarshal(settings, &setting)
			if setting.Class == asn1.ClassContextSpecific && setting.Tag == 0 {
				return nil, errors.New("the certificate is marked as rejected")
			}
		}
	}
	return x509.ParseCertificate(certificate.FullBytes)
}
