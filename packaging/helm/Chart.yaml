apiVersion: v2
name: bosingak
description: A distributed job scheduler. The nodes read their keys from the Secret of `bosingak setup --kubernetes`.
version: 0.8.0
# The suffix admits versions such as v1.33.1-eks-1.
kubeVersion: ">= 1.31.0-0"
