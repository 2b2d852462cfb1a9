module cloud.google.com/go/cloudsqlconn

go 1.27.0
