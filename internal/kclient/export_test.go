package kclient

// The tests that start a broker are in an external package, because the broker imports kclient.
const MaxResourcesPerRequest = maxResourcesPerRequest
