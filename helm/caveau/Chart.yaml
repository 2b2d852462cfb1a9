apiVersion: v2
name: caveau
description: A self-hosted secrets server that speaks the HashiCorp Vault HTTP API
type: application
version: 0.12.0
appVersion: "0.12.0"
kubeVersion: ">=1.25.0-0"
keywords: [secrets, vault]
