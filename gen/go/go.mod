// The folder that go_package of the protos names. It forwards to clients/go/keldav1, at the version that the program requires.
module github.com/kelda-io/kelda/gen/go

go 1.27.0
