apiVersion: meshnode/v1
kind: Agent
metadata: {name: shell}
spec:
  identity: {description: "Runs its input as a shell script in the sandbox, and answers with the result."}
  model:
    primary: {provider: openai_compat, endpoint: "http://model:8000/v1", model: scripted-shell}
  tools:
    - {name: run_code, type: builtin, timeout: 2m}
