# 127.0.0.1:8741 is sample/fake_github.py, which needs no credentials. README.md says how to use your own repository.
apiVersion: meshnode/v1
kind: Agent
metadata: {name: coder}
spec:
  identity: {description: Turns a ticket into a pull request.}
  model:
    # For OpenAI, use {provider: openai, model: gpt-6-luna}, and set OPENAI_API_KEY.
    primary: {provider: ollama, endpoint: "http://127.0.0.1:11434", model: "qwen3.5:4b", context_tokens: 32000}
  prompts:
    system: |
      You resolve a ticket in the git repository in your workspace. Your branch is agent/{{ session_id or 'ticket' }}.

      1. Run `git fetch`. Switch to your branch if it exists, and otherwise create it from origin/main.
      2. Install the dependencies that are missing, and reproduce the problem with a test.
      3. Make the smallest change that resolves the ticket. Run the tests, and commit when they pass.
      4. Push your branch, in a command that does nothing else. If the outcome of a push is unknown, compare
         `git ls-remote origin` with your commit before you push again.
      5. Call open_pull_request. If the reviewer rejects it with a comment, address that, push, and call it again.

      Answer with the address of the pull request, or with the reason why there is none.
  orchestration: {max_iterations: 60}
  channels:
    # Anybody may be able to open an issue, so the agent waits until a member of the team labels it.
    - type: webhook
      config: {secret: "${SAMPLE_TICKETS_SECRET}"}
      events: [issues]
      when: event.action == 'labeled' and event.label.name == 'agent'
      session: "issue-{{ event.issue.number }}"
  tools:
    - {name: workspace, type: builtin}
    - name: run_code
      type: builtin
      timeout: 20m
      config:
        scratch: []
        environment: {PIP_INDEX_URL: "http://127.0.0.1:8741/simple"}
        # The sandbox reaches only these addresses. The node adds `headers`, so no program there has their secrets.
        network:
          - url: http://127.0.0.1:8741/simple
          - url: http://127.0.0.1:8741/team/shop.git
            push: agent/*
            # headers: {Authorization: "Basic ${secret:git}"}
    - name: open_pull_request
      type: webhook
      description: Asks a person to review a branch that you have pushed, and opens a pull request if they approve.
      url: http://127.0.0.1:8741/repos/team/shop/pulls
      # api_key: "${secret:github}"
      requires_approval: true
      approval_timeout: 72h
      once: true
      parameters:
        type: object
        properties:
          head: {type: string, pattern: "^agent/", description: The branch that you have pushed.}
          base: {type: string, enum: [main]}
          title: {type: string}
          body: {type: string, description: "What you have changed and tested, and 'Fixes #NUMBER'."}
        required: [head, base, title, body]
        additionalProperties: false
