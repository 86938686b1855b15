// Package keldav1 has the generated messages and stubs of the protocol kelda.v1.
package keldav1
