apiVersion: v2
name: caveau
description: A self-hosted secrets server that speaks the HashiCorp Vault HTTP API
type: application
version: 0.2.1
appVersion: "0.2.0"
kubeVersion: ">=1.25.0-0"
keywords: [secrets, vault]
