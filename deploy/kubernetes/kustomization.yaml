apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: nsqmesh
resources: [namespace.yaml, account.yaml, services.yaml, nodes.yaml, protection.yaml]
