//! Verifies the JWTs of OIDC issuers and Kubernetes for the Kelda broker.
