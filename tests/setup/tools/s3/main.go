// Command s3 is an S3-compatible server with TLS, for the tests of backups. It has one bucket, in memory, and doesn't
// verify signatures. A request names the bucket in its path, or as a subdomain of HOST.
//
//	s3 HOST PORT BUCKET CERTIFICATE KEY
package main

import (
	"log"
	"net/http"
	"os"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: s3 HOST PORT BUCKET CERTIFICATE KEY")
	}
	host, port, bucket, certificate, key := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]

	backend := s3mem.New()
	if err := backend.CreateBucket(bucket); err != nil {
		log.Fatal(err)
	}
	server := gofakes3.New(backend, gofakes3.WithHostBucketBase(host, host+":"+port)).Server()
	log.Fatal(http.ListenAndServeTLS(":"+port, certificate, key, server))
}
