apiVersion: meshnode/v1
kind: Agent
metadata: {name: clerk}
spec:
  identity: {description: "Has an order stamped three times: by the model, by a tool, and by the model again."}
  model:
    primary: {provider: openai_compat, endpoint: "http://model:8000/v1", model: scripted, timeout: 900}
  tools:
    - name: stamp
      type: webhook
      url: http://model:8000/stamp
      description: Stamps a text.
      parameters: {type: object, properties: {text: {type: string}}, required: [text]}
