apiVersion: meshnode/v1
kind: Agent
metadata: {name: analyst}
spec:
  identity: {description: Analyzes data files and writes reports.}
  model:
    # For OpenAI, use {provider: openai, model: gpt-6-luna}, and set OPENAI_API_KEY.
    primary: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: "qwen3.5:4b", context_tokens: 16000}
  prompts:
    system: You analyze the files in your workspace. Compute every figure with code, and never estimate one.
  orchestration: {max_iterations: 30}
  skills: ./skills
  tools:
    - {name: workspace, type: builtin}
    - {name: run_code, type: builtin, timeout: 2m}
