# Deploys the chart from your copy of this repository. Create the Secret first (docs/guides/kubernetes.md), and add what
# only you know: `repoURL` below `source`, and `image: {repository: …}` below `valuesObject`. The worker needs an image that
# was built with `--target python`.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: meshnode
  namespace: argocd
spec:
  project: default
  destination:
    server: https://kubernetes.default.svc
    namespace: meshnode
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    syncOptions: [CreateNamespace=true]
  source:
    targetRevision: main
    path: cluster/helm/meshnode
    helm:
      valuesObject:
        secretName: meshnode
        definitions:
          shout.yaml: |
            apiVersion: meshnode/v1
            kind: Worker
            metadata: {name: shout, version: "1"}
            spec:
              command: [meshnode, worker, shout.py]
              replicas: {min: 2, max: 4}
          shout.py: |
            from meshnode import AgentMesh

            mesh = AgentMesh()

            @mesh.agent
            async def shout(text: str) -> str:
                return text.upper()
