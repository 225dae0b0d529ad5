# Its rules call the agents of classifiers.py. For the answers, run `ollama pull qwen3.5:4b`, or change `primary`.
apiVersion: meshnode/v1
kind: Agent
metadata: {name: shop}
spec:
  model:
    primary: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: "qwen3.5:4b"}
  prompts:
    system: You answer the customers of an online shop.
  guardrails:
    input:
      - {type: pii_detection, classifier: find_names}
      - {type: content_filter, classifier: find_harm, action: block, message: Please keep it civil.}
      - type: topic_filter
        classifier: find_topics
        allowed_topics:
          - my order
          - shipping and delivery
          - returns and refunds
          - payment and billing
          - product sizes, materials and stock
        action: block
        message: I can only help with our shop.
