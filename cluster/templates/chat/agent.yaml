apiVersion: meshnode/v1
kind: Agent
metadata: {name: notes}
spec:
  identity: {description: Keeps notes.}
  model:
    # For OpenAI, use {provider: openai, model: gpt-6-luna}, and set OPENAI_API_KEY.
    primary: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: "qwen3.5:4b"}
  prompts:
    system: You help the user to keep notes. Write each note to a Markdown file.
  tools:
    # The model may read the session's files freely. The user approves each change.
    - name: workspace
      type: builtin
      requires_approval: tool in ['write', 'edit']
      end_user: true
