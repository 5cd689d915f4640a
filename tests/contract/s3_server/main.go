// The S3 server of `rclone serve s3`, in memory: it makes a bucket when it is first written to.
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"os"

	"github.com/rclone/gofakes3"
	"github.com/rclone/gofakes3/s3mem"
)

func main() {
	keys := map[string]string{os.Getenv("AWS_ACCESS_KEY_ID"): os.Getenv("AWS_SECRET_ACCESS_KEY")}
	server := gofakes3.New(s3mem.New(), gofakes3.WithAutoBucket(true), gofakes3.WithV4Auth(keys))
	listener, err := net.Listen("tcp", os.Args[1]+":0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr())
	log.Fatal(http.Serve(listener, server.Server()))
}
