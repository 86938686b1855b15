//go:build !linux

package keldatest

import "syscall"

// endWithParent has no portable means outside Linux.
func endWithParent() *syscall.SysProcAttr { return nil }
