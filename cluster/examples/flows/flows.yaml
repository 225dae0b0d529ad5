# Two flows and their agents; see docs/guides/flows.md.
#   meshnode apply -f cluster/examples/flows
#   meshnode run polish "why there are two tides a day"
apiVersion: meshnode/v1
kind: Flow
metadata: {name: polish}
spec:
  description: Writes a paragraph, and revises it until the critic gives it 8 of 10.
  flow:
    - {agent: flows.writer, timeout: 5m}
    - max_iter: 5
      loop:
        - all: {draft: {map: input}, review: {agent: flows.critic, timeout: 5m}}
        - branch_on: review.score >= 8
          then: {map: "{done: draft}"}
          otherwise: [{agent: flows.editor, timeout: 5m}, {map: "{continue: input}"}]
---
apiVersion: meshnode/v1
kind: Flow
metadata: {name: panel}
spec:
  description: A mixture of agents with two layers.
  flow:
    mixture:
      - &layer
        proposers: [flows.bold, flows.careful]
        aggregator: {agent: flows.merger, timeout: 5m}
        min_success: 1
        timeout: 5m
      - *layer
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: flows.writer}
spec:
  model: {primary: {provider: ollama, model: "qwen3.5:4b"}}
  prompts: {system: "Write one paragraph about the topic."}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: flows.critic}
spec:
  model: {primary: {provider: ollama, model: "qwen3.5:4b"}}
  prompts: {system: "Rate the paragraph from 1 to 10, and say what would improve it."}
  output_schema: {score: {type: integer, required: true}, feedback: {type: string, required: true}}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: flows.editor}
spec:
  model: {primary: {provider: ollama, model: "qwen3.5:4b"}}
  prompts: {system: "Revise the draft as the review asks. Reply with the paragraph only."}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: flows.bold}
spec:
  model: {primary: {provider: ollama, model: "qwen3.5:4b"}}
  prompts: {system: "Answer boldly and briefly. If you are given an answer, improve it."}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: flows.careful}
spec:
  model: {primary: {provider: ollama, model: "qwen3.5:4b"}}
  prompts: {system: "Answer carefully and briefly. If you are given an answer, correct it."}
---
apiVersion: meshnode/v1
kind: Agent
metadata: {name: flows.merger}
spec:
  model: {primary: {provider: ollama, model: "qwen3.5:4b"}}
  prompts: {system: "Merge the references into one answer to the input."}
