package pgwire

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"slices"
	"time"
)

// checkRevocation checks a verified chain against the certificate revocation lists in a PEM file. Like libpq
// (initialize_SSL in fe-secure-openssl.c), it requires a current list from each issuer.
func checkRevocation(chain []*x509.Certificate, path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("read the certificate revocation list: %w", err)
	}
	var lists []*x509.RevocationList
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return fmt.Errorf("read the certificate revocation list %s: %w", path, err)
		}
		lists = append(lists, list)
	}

	for i, issuer := range chain[1:] {
		certificate, hasCurrentList := chain[i], false
		for _, list := range lists {
			if list.CheckSignatureFrom(issuer) != nil {
				continue
			}
			if slices.ContainsFunc(list.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
				return e.SerialNumber.Cmp(certificate.SerialNumber) == 0
			}) {
				return fmt.Errorf("%s has revoked the certificate of %s", issuer.Subject, certificate.Subject)
			}
			hasCurrentList = hasCurrentList || list.NextUpdate.IsZero() || time.Now().Before(list.NextUpdate)
		}
		if !hasCurrentList {
			return fmt.Errorf("%s has no current certificate revocation list of %s", path, issuer.Subject)
		}
	}
	return nil
}
