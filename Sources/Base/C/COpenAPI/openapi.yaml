# The HTTP API. A node serves this as /openapi.json, and adds the access level of each route (OpenAPIRoutes.swift).
openapi: 3.1.0
info:
  title: meshnode
  version: '1'
  description: >-
    The HTTP API of every node of a mesh. Each GET route also answers HEAD, and unknown query parameters are errors.
    Responses may gain fields. In a route, `{path}` is the rest of the URL, and may contain slashes.
    A JWT that grants several namespaces chooses one with the header Meshnode-Namespace.
security: [{bearer: []}]
x-default-responses:
  - &error {$ref: '#/components/responses/Error'}
  - &openai {$ref: '#/components/responses/OpenAIError'}
  - &a2a {$ref: '#/components/responses/A2AError'}
  - &rpc {$ref: '#/components/responses/RPCError'}
tags:
  - {name: Runs, description: 'Agents, their runs and their sessions.'}
  - {name: OpenAI, description: 'The OpenAI API, for served models and for agents.'}
  - {name: Anthropic, description: "Anthropic's Messages API, for served models. The key may also be in the header x-api-key."}
  - {name: AG-UI, description: 'Agents for web applications. A thread is a session.'}
  - {name: Workflows, description: Astromesh's routes for workflows and chains.}
  - {name: Memory, description: 'Memory, retrieval and built-in tools.'}
  - {name: Channels, description: Webhooks of messaging services. They are signed instead of carrying a token.}
  - {name: Store, description: 'Keys, artifacts, subjects and the files of agents.'}
  - {name: Workspaces, description: 'The files that the tools of a session or a run work on.'}
  - {name: Actors, description: 'Messages, the data of actors, and dead letters.'}
  - {name: Definitions, description: 'Agents, flows, actors, models and other kinds, as YAML or JSON.'}
  - {name: Inspection, description: The state of the mesh and of this node.}
  - {name: Administration, description: Changes to the mesh itself.}
  - {name: Access, description: 'API keys, the caller itself, and where to get a JWT.'}
  - {name: Dashboard, description: The files of the web interface.}
  - {name: A2A, description: 'The Agent2Agent protocol. A task is a run, and its context a session. HTTP+JSON answers as application/a2a+json if the request names that type.'}
  - {name: MCP, description: 'The agents as tools of an MCP server, over streamable HTTP.'}

paths:
  /v1/agents:
    get:
      operationId: listAgents
      tags: [Runs]
      summary: List the agents, with their schemas.
      parameters:
        - {name: namespace, in: query, schema: {type: string}}
        - {name: label, in: query, schema: {type: string}, description: 'KEY=VALUE, separated by commas.'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [agents], properties: {agents: {type: array, items: {$ref: '#/components/schemas/Agent'}}}}
        default: *error
  /v1/agents/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getAgent
      tags: [Runs]
      summary: Read an agent's description and schemas.
      parameters: [{name: session, in: query, schema: {type: string}, description: "Adds `channel_session` if this name is that of a channel's session, and the caller has another owner."}]
      responses: {'200': {description: OK, headers: &keyPrefix {Meshnode-Key-Prefix: {$ref: '#/components/headers/KeyPrefix'}, Meshnode-Session-Key-Prefix: {$ref: '#/components/headers/SessionKeyPrefix'}}, content: {application/json: {schema: {$ref: '#/components/schemas/Agent'}}}}, default: *error}
  /v1/agents/{name}/run:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: runAgent
      tags: [Runs]
      summary: Start a run.
      description: 'Answers when the run has ended or needs input, or streams its events.'
      parameters:
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Delivery'}
        - {$ref: '#/components/parameters/Exact'}
        - {$ref: '#/components/parameters/Traceparent'}
        - {$ref: '#/components/parameters/LastEventID'}
        - {$ref: '#/components/parameters/ProviderName'}
        - {$ref: '#/components/parameters/ProviderKey'}
        - {name: Prefer, in: header, schema: {type: string}, description: '`respond-async` answers as soon as the run is durable.'}
        - {name: owner, in: query, schema: {type: string}, description: "For an admin: continues this owner's session, which must exist. The empty name stands for the admin token and channels."}
      requestBody:
        required: true
        content:
          application/json: {schema: {anyOf: [{$ref: '#/components/schemas/RunRequest'}, {$ref: '#/components/schemas/AstromeshRequest'}]}}
      responses:
        '200':
          description: OK
          headers: *keyPrefix
          content:
            application/json: {schema: {anyOf: [{$ref: '#/components/schemas/Run'}, {$ref: '#/components/schemas/AstromeshAnswer'}]}}
            text/event-stream: {}
        '202': {description: The run is durable., headers: *keyPrefix, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        '502':
          description: The run of an Astromesh request did not complete.
          content:
            application/json:
              schema:
                type: object
                required: [error, message, hint, run]
                properties: {error: {type: string}, message: {type: string}, hint: {type: string}, run: {type: string}}
        default: *error
  /v1/agents/{name}/check:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: checkModels
      tags: [Runs]
      summary: Make one small call with a tool to each model of an agent.
      responses:
        '200':
          description: OK, also if a model has failed.
          content:
            application/json:
              schema:
                type: object
                required: [models]
                properties:
                  models:
                    type: array
                    items:
                      type: object
                      required: [provider, model, called_tool, milliseconds]
                      properties:
                        provider: {type: string}
                        model: {type: string}
                        endpoint: {type: string}
                        called_tool: {type: boolean}
                        milliseconds: {type: integer}
                        error: {type: object, properties: {code: {type: string}, message: {type: string}, hint: {type: string}}}
        default: *error
  /v1/agents/{name}/pause:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: pauseQueue
      tags: [Runs]
      summary: 'Pause the queue of an agent, so that its runs are accepted and do not begin.'
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Agent'}}}}, default: *error}
  /v1/agents/{name}/resume:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: resumeQueue
      tags: [Runs]
      summary: Resume the queue of an agent.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Agent'}}}}, default: *error}
  /v1/sessions:
    get:
      operationId: listSessions
      tags: [Runs]
      summary: 'List the sessions that the caller may read, the one with the newest message first.'
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: agent, in: query, schema: {type: string}}
        - {name: user, in: query, schema: {type: string}}
        - {name: q, in: query, schema: {type: string}, description: "A part of the session's name or title, in any case."}
        - {name: after, in: query, schema: {type: string}, description: The `next` of the previous page.}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [sessions, next]
                properties:
                  next: {type: [string, 'null']}
                  sessions:
                    type: array
                    items:
                      type: object
                      required: [agent, session, title, owner, user, updated, exchanges, open, usage]
                      properties:
                        {agent: {type: string}, session: {type: string}, owner: {type: [string, 'null']}, user: {type: [string, 'null']},
                         updated: {type: string, format: date-time}, exchanges: {type: integer}, open: {type: integer},
                         title: {type: [string, 'null']},
                         bytes: {type: integer, description: An estimate of what the session takes on disk.},
                         usage: {$ref: '#/components/schemas/Usage'}}
        default: *error
  /v1/agents/{name}/sessions/{session}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    get:
      operationId: getSession
      tags: [Runs]
      summary: Read a conversation.
      parameters: [{$ref: '#/components/parameters/Owner'}, {name: after, in: query, schema: {type: string}}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Session'}}}}, default: *error}
    patch:
      operationId: renameSession
      tags: [Runs]
      summary: Set the title of a conversation.
      parameters: [{$ref: '#/components/parameters/Owner'}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [title]
              properties:
                title: {type: [string, 'null'], minLength: 1, maxLength: 200, description: 'Null restores the default, the start of the first message.'}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [title], properties: {title: {type: [string, 'null']}}}}}
        default: *error
    delete:
      operationId: deleteSession
      tags: [Runs]
      summary: Delete a conversation and its files, with or without its runs.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: runs, in: query, required: true, schema: {type: boolean}, description: "Whether to also delete its runs, the memories that they made, its cache_store entries, and the children's sessions that only its runs have filled."}
      responses: {'204': {description: Done}, default: *error}
  /v1/agents/{name}/sessions/{session}/rewind:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    post:
      operationId: rewindSession
      tags: [Runs]
      summary: Remove a user's message and all after it.
      description: It restores the session's workspace unless `keep_files` is set, and undoes no other effect of a tool. It gets 409 while the session has an open run, and so does a retry of a rewound run.
      parameters: [{$ref: '#/components/parameters/Owner'}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [before]
              properties:
                before: {type: string, description: The id of a user's message.}
                last_seen: {type: string, description: The id of the last message that the caller has seen. The rewind gets 409 unless the conversation ends with it.}
                keep_files: {type: boolean, description: Leave the session's files as they are now.}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [messages, tool_calls, files]
                properties:
                  messages: {type: integer, description: How many were removed.}
                  tool_calls:
                    type: array
                    items:
                      type: object
                      required: [id, name, arguments]
                      properties: {id: {type: string}, name: {type: string}, arguments: {type: string}, run: {type: string}}
                  files: {type: string, description: "What became of the session's files: `restored` or `unchanged`."}
        default: *error
  /v1/runs:
    get:
      operationId: listRuns
      tags: [Runs]
      summary: 'List runs, the newest first.'
      parameters:
        - {name: brief, in: query, schema: {type: boolean},
           description: 'Leaves out steps, sources and files, and cuts inputs, outputs and error messages to 200 characters. Not with `steps`.'}
        - {$ref: '#/components/parameters/Steps'}
        - {$ref: '#/components/parameters/Owner'}
        - {$ref: '#/components/parameters/RunAgent'}
        - {$ref: '#/components/parameters/RunSession'}
        - {$ref: '#/components/parameters/RunStatus'}
        - {$ref: '#/components/parameters/RunStalled'}
        - {name: open, in: query, schema: {type: boolean}, description: Whether the run has yet to end.}
        - {$ref: '#/components/parameters/RunParent'}
        - {$ref: '#/components/parameters/RunActor'}
        - {$ref: '#/components/parameters/RunNamespace'}
        - {$ref: '#/components/parameters/RunTrial'}
        - {$ref: '#/components/parameters/RunLabel'}
        - {$ref: '#/components/parameters/RunVersion'}
        - {$ref: '#/components/parameters/RunUser'}
        - {$ref: '#/components/parameters/RunSince'}
        - {$ref: '#/components/parameters/RunUntil'}
        - {$ref: '#/components/parameters/RunWords'}
        - {name: after, in: query, schema: {type: string}, description: The `next` of the previous page.}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 500}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [runs, next]
                properties:
                  runs: {type: array, items: {$ref: '#/components/schemas/Run'}}
                  next: {type: [string, 'null']}
                  retention_s: {type: integer, description: The shortest retention among the list's agents. Only the last page of a brief list has it.}
        default: *error
  /v1/agents/{name}/evaluate:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: evaluateCase
      tags: [Runs]
      summary: Start the run that evaluates one case. Its output is the verdict.
      description: '`definition`, `version` and a case with `recorded` but without `live` need the role admin.'
      parameters: [{name: Idempotency-Key, in: header, schema: {type: string}}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [case]
              additionalProperties: false
              properties:
                case: {$ref: '#/components/schemas/Case'}
                definition: {type: string, description: The text of an agent or a flow that is not applied.}
                version: {type: string}
                labels: {type: object, additionalProperties: {type: string}}
                judge: {type: string}
                live: {type: boolean}
                live_tools: {type: array, maxItems: 64, items: {type: string}}
                allow_changed_calls: {type: boolean}
                timeout: {type: string, default: 5m}
                dry_run: {type: boolean}
      responses:
        '202': {description: The run is durable., content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        '204': {description: The dry run has found nothing wrong.}
        default: *error
  /v1/agents/{name}/batch:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: startBatch
      tags: [Runs]
      summary: Check all rows, and start a run that calls the agent for each.
      description: >-
        The first line is an object with `concurrency` and the options of a run, except those for sessions.
        Each further line has `input`, and optionally `files` and `file`, a name for its result.
      parameters: [{name: Idempotency-Key, in: header, schema: {type: string}}]
      requestBody: {required: true, content: {application/jsonl: {}}}
      responses:
        '202': {description: The batch is durable., content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        default: *error
  /v1/runs/{id}/rows:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: streamBatchRows
      tags: [Runs]
      summary: Stream a batch's `progress` until it ends, then each `row`, and `done`.
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *error}
  /v1/cases:
    get:
      operationId: saveCases
      tags: [Runs]
      summary: 'Turn the named runs, or those that match a filter, into cases.'
      parameters:
        - {name: run, in: query, schema: {type: array, maxItems: 100, items: {type: string}}}
        - {$ref: '#/components/parameters/Owner'}
        - {$ref: '#/components/parameters/RunAgent'}
        - {$ref: '#/components/parameters/RunSession'}
        - {$ref: '#/components/parameters/RunStatus'}
        - {$ref: '#/components/parameters/RunStalled'}
        - {$ref: '#/components/parameters/RunParent'}
        - {$ref: '#/components/parameters/RunActor'}
        - {$ref: '#/components/parameters/RunNamespace'}
        - {$ref: '#/components/parameters/RunTrial'}
        - {$ref: '#/components/parameters/RunLabel'}
        - {$ref: '#/components/parameters/RunVersion'}
        - {$ref: '#/components/parameters/RunUser'}
        - {$ref: '#/components/parameters/RunSince'}
        - {$ref: '#/components/parameters/RunUntil'}
        - {$ref: '#/components/parameters/RunWords'}
        - {name: after, in: query, schema: {type: string}, description: The `next` of the previous page.}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 100}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [cases, skipped, next]
                properties:
                  cases: {type: array, items: {$ref: '#/components/schemas/Case'}}
                  skipped:
                    type: array
                    items: {type: object, required: [run, reason], properties: {run: {type: string}, reason: {type: string}}}
                  next: {type: [string, 'null']}
        default: *error
    post:
      operationId: readCases
      tags: [Runs]
      summary: 'Check a file of cases in JSON Lines, YAML or CSV, and return them. Nothing is stored.'
      parameters:
        - {name: name, in: query, schema: {type: string}, description: The file's name.}
        - {$ref: '#/components/parameters/Encoding'}
      requestBody: {required: true, content: {application/octet-stream: {}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [cases]
                properties:
                  cases: {type: array, items: {$ref: '#/components/schemas/Case'}}
        default: *error
  /v1/runs/cancel:
    post:
      operationId: cancelRuns
      tags: [Runs]
      summary: Cancel the open runs that match.
      description: 'Needs at least one filter, in the query or the body. An event stream has `progress`, and then `done` or `error`.'
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {$ref: '#/components/parameters/RunAgent'}
        - {$ref: '#/components/parameters/RunSession'}
        - {$ref: '#/components/parameters/RunStatus'}
        - {$ref: '#/components/parameters/RunStalled'}
        - {$ref: '#/components/parameters/RunParent'}
        - {$ref: '#/components/parameters/RunActor'}
        - {$ref: '#/components/parameters/RunNamespace'}
        - {$ref: '#/components/parameters/RunTrial'}
        - {$ref: '#/components/parameters/RunLabel'}
        - {$ref: '#/components/parameters/RunVersion'}
        - {$ref: '#/components/parameters/RunUser'}
        - {$ref: '#/components/parameters/RunSince'}
        - {$ref: '#/components/parameters/RunUntil'}
        - {$ref: '#/components/parameters/RunWords'}
        - {name: dry_run, in: query, schema: {type: boolean}, description: Only count the runs.}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/RunFilter'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/BulkResult'}}, text/event-stream: {}}}
        default: *error
  /v1/runs/retry:
    post:
      operationId: retryRuns
      tags: [Runs]
      summary: 'Retry the failed runs that match, or those of `stalled=true` or `status=canceled`.'
      description: 'Needs at least one filter, in the query or the body. An event stream has `progress`, and then `done` or `error`.'
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {$ref: '#/components/parameters/RunAgent'}
        - {$ref: '#/components/parameters/RunSession'}
        - {$ref: '#/components/parameters/RunStatus'}
        - {$ref: '#/components/parameters/RunStalled'}
        - {$ref: '#/components/parameters/RunParent'}
        - {$ref: '#/components/parameters/RunActor'}
        - {$ref: '#/components/parameters/RunNamespace'}
        - {$ref: '#/components/parameters/RunTrial'}
        - {$ref: '#/components/parameters/RunLabel'}
        - {$ref: '#/components/parameters/RunVersion'}
        - {$ref: '#/components/parameters/RunUser'}
        - {$ref: '#/components/parameters/RunSince'}
        - {$ref: '#/components/parameters/RunUntil'}
        - {$ref: '#/components/parameters/RunWords'}
        - {name: dry_run, in: query, schema: {type: boolean}, description: Only count the runs.}
        - {name: accept_changes, in: query, schema: {type: boolean}}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/RunFilter'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/BulkResult'}}, text/event-stream: {}}}
        default: *error
  /v1/runs/delete:
    post:
      operationId: deleteRuns
      tags: [Runs]
      summary: Delete the ended runs that match.
      description: 'Needs at least one filter, in the query or the body. An event stream has `progress`, and then `done` or `error`.'
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {$ref: '#/components/parameters/RunAgent'}
        - {$ref: '#/components/parameters/RunSession'}
        - {$ref: '#/components/parameters/RunStatus'}
        - {$ref: '#/components/parameters/RunStalled'}
        - {$ref: '#/components/parameters/RunParent'}
        - {$ref: '#/components/parameters/RunActor'}
        - {$ref: '#/components/parameters/RunNamespace'}
        - {$ref: '#/components/parameters/RunTrial'}
        - {$ref: '#/components/parameters/RunLabel'}
        - {$ref: '#/components/parameters/RunVersion'}
        - {$ref: '#/components/parameters/RunUser'}
        - {$ref: '#/components/parameters/RunSince'}
        - {$ref: '#/components/parameters/RunUntil'}
        - {$ref: '#/components/parameters/RunWords'}
        - {name: dry_run, in: query, schema: {type: boolean}, description: Only count the runs.}
      requestBody: {content: {application/json: {schema: {$ref: '#/components/schemas/RunFilter'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/BulkResult'}}, text/event-stream: {}}}
        default: *error
  /v1/runs/{id}:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: getRun
      tags: [Runs]
      summary: Read a run.
      parameters: [{$ref: '#/components/parameters/Steps'}, {$ref: '#/components/parameters/Follow'}, {$ref: '#/components/parameters/Exact'},
                   {name: page, in: query, schema: {type: string}, description: 'A number from 1, or `last`. Gives only the steps of that page, about 500.'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}, default: *error}
    delete:
      operationId: deleteRun
      tags: [Runs]
      summary: 'Delete a run that has ended, and its children.'
      parameters: [{$ref: '#/components/parameters/Follow'}]
      responses: {'204': {description: Done}, default: *error}
  /v1/runs/{id}/descendants:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: countDescendants
      tags: [Runs]
      summary: Count the descendants of a run that are still open.
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, required: [open], properties: {open: {type: integer}}}}}}
        default: *error
  /v1/runs/{id}/events:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: streamRunEvents
      tags: [Runs]
      summary: Stream the events of a run until it ends.
      parameters: [{$ref: '#/components/parameters/Follow'}, {$ref: '#/components/parameters/LastEventID'}]
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *error}
  /v1/runs/{id}/files/{index}:
    parameters:
      - {$ref: '#/components/parameters/Id'}
      - {name: index, in: path, required: true, schema: {type: integer, minimum: 0}, description: A position in the run's `files`.}
    get:
      operationId: getRunFile
      tags: [Runs]
      summary: Read a file of a run's input or of a tool's result.
      parameters: [{$ref: '#/components/parameters/Follow'}]
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
  /v1/runs/{id}/steps:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: listSteps
      tags: [Runs]
      summary: 'List the steps of a run with their inputs and outputs, without the requests to models.'
      parameters: [{$ref: '#/components/parameters/Follow'},
                   {name: after, in: query, schema: {type: string}, description: The `next` of the previous page.}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [steps, next]
                properties: {steps: {type: array, items: {$ref: '#/components/schemas/StepDetail'}}, next: {type: [string, 'null']}}
        default: *error
  /v1/runs/{id}/steps/{path}:
    parameters:
      - {$ref: '#/components/parameters/Id'}
      - {name: path, in: path, required: true, schema: {type: string}, description: 'The key of the step, which may contain slashes.'}
    get:
      operationId: getStep
      tags: [Runs]
      summary: 'Read a step with its input, its output and its tries.'
      parameters: [{$ref: '#/components/parameters/Follow'}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/StepDetail'}}}}
        default: *error
  /v1/runs/{id}/cancel:
    parameters: [{$ref: '#/components/parameters/Id'}]
    post:
      operationId: cancelRun
      tags: [Runs]
      summary: 'Cancel a run or undo a failed one, and wait for its end.'
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}, default: *error}
  /v1/runs/{id}/resume:
    parameters: [{$ref: '#/components/parameters/Id'}]
    post:
      operationId: resumeRun
      tags: [Runs]
      summary: Answer a question.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [input]
              additionalProperties: false
              properties: {input: {}, question: {type: [string, 'null']}, by: {type: [string, 'null']}, comment: {type: [string, 'null']}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}, default: *error}
  /v1/runs/{id}/retry:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: previewRetry
      tags: [Runs]
      summary: 'List the steps that a retry or a fork would execute again, and those that a person must settle.'
      description: For an open run whose child has stalled, it lists the steps of that child.
      parameters:
        - {$ref: '#/components/parameters/Follow'}
        - {name: from, in: query, schema: {type: string}}
        - {name: accept_changes, in: query, schema: {type: boolean}}
      responses:
        '200':
          description: "The keys of the steps. Those of a child follow the key of its step and a slash."
          content:
            application/json:
              schema: {$ref: '#/components/schemas/RetryPreview'}
        default: *error
    post:
      operationId: retryRun
      tags: [Runs]
      summary: 'Retry a failed, canceled or stalled run, or fork any run from a step.'
      description: For an open run whose child has stalled, it settles and retries that child, and returns the open run itself. `settle` and `match_by_input` need an admin or a worker of the agent, and cannot be combined with `from`.
      parameters: [{$ref: '#/components/parameters/Follow'}]
      requestBody:
        content:
          application/json:
            schema:
              type: object
              additionalProperties: false
              properties:
                from: {type: [string, 'null'], description: The key or unique name of the first step to execute again.}
                accept_changes: {type: [boolean, 'null'], description: Keep the recorded results of steps whose arguments have changed. It settles no effect.}
                settle:
                  type: [object, 'null']
                  description: "A decision for each step, by its key. The key of a child's step follows the key of the child's call and a slash."
                  additionalProperties:
                    oneOf:
                      - {type: object, additionalProperties: false, required: [execute], properties: {execute: {const: true, description: The step shall execute.}}}
                      - {type: object, additionalProperties: false, required: [result], properties: {result: {description: The step has happened with this result. At most 32 KiB.}}}
                match_by_input: {type: [boolean, 'null'], description: 'A step with another visible input is another effect, also in children and later retries.'}
      responses: {'202': {description: The new run., content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}, default: *error}
  /v1/runs/{id}/signals/{name}:
    parameters: [{$ref: '#/components/parameters/Id'}, {$ref: '#/components/parameters/Name'}]
    post:
      operationId: signalRun
      tags: [Runs]
      summary: 'Send a signal, which the run keeps until it receives it.'
      parameters: [{$ref: '#/components/parameters/IdempotencyKey'}]
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: false, properties: {input: {}}}}}}
      responses:
        '202':
          description: The signal is durable.
          content:
            application/json: {schema: {type: object, required: [run, name], properties: {run: {type: string}, name: {type: string}}}}
        default: *error
  /v1/versions:
    get:
      operationId: listVersions
      tags: [Runs]
      summary: List the versions of agents that have workers or open runs.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Versions'}}}}, default: *error}
  /v1/agents/{name}/version:
    parameters: [{$ref: '#/components/parameters/Name'}]
    put:
      operationId: pinVersion
      tags: [Runs]
      summary: Name the version that gets new runs while it is attached.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [version]
              additionalProperties: false
              properties: {version: {type: [string, 'null'], description: Null removes the pin.}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Versions'}}}}, default: *error}
  /v1/deploys:
    get:
      operationId: listDeploys
      tags: [Runs]
      summary: List the versions of deployed projects, the newest first.
      parameters: [{name: project, in: query, schema: {type: string}}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [deploys], properties: {deploys: {type: array, items: {$ref: '#/components/schemas/Deploy'}}}}
        default: *error
  /v1/projects/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    delete:
      operationId: removeProject
      tags: [Runs]
      summary: Remove a project, once its open runs have ended.
      responses: {'204': {description: Done}, default: *error}
  /v1/projects/{name}/versions:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: stageVersion
      tags: [Runs]
      summary: Begin a deploy.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [code, files, workers, keys]
              additionalProperties: false
              properties:
                code: {type: string, description: The archive's BLAKE2b digest of 16 bytes in hexadecimal.}
                files: {type: array, items: {type: object}, description: The `name` and `text` of each file of definitions.}
                workers: {type: array, items: {type: object}, description: The `name` and `spec` of each worker.}
                keys: {type: array, items: {type: string}, description: Variables that the nodes should have.}
                variables: {type: object, additionalProperties: {type: string}, description: By default those of the current version.}
                secret: {type: array, items: {type: string}, description: Variables that are redacted whatever their names.}
                plain: {type: array, items: {type: string}, description: Variables that are never redacted.}
                needs_workspace: {type: boolean, description: The packages come from the uv workspace in the archive.}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/ProjectSwitch'}}}}, default: *error}
  /v1/projects/{name}/versions/{version}:
    parameters: [{$ref: '#/components/parameters/Name'}, {name: version, in: path, required: true, schema: {type: string}}]
    put:
      operationId: storeVersion
      tags: [Runs]
      summary: Store a version's tar archive, in which each directory precedes its files.
      requestBody: {required: true, content: {application/x-tar: {schema: {type: string, format: binary}}}}
      responses: {'204': {description: Done}, default: *error}
  /v1/projects/{name}/rollback:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: stageRollback
      tags: [Runs]
      summary: Begin a rollback.
      requestBody: {content: {application/json: {schema: {type: object, additionalProperties: false, properties: {version: {type: string}}}}}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/ProjectSwitch'}}}}, default: *error}
  /v1/projects/{name}/switch:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: switchVersion
      tags: [Runs]
      summary: Start a version's workers, and switch to it if they are ready. Repeat it while the state is `waiting`.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/ProjectSwitch'}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [state, lines, warnings]
                properties:
                  state: {enum: [waiting, switched, unchanged, failed]}
                  lines: {type: array, items: {type: string}}
                  warnings: {type: array, items: {type: string}}
        default: *error
  /v1/schedules:
    get:
      operationId: listSchedules
      tags: [Runs]
      summary: List the schedules.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [schedules], properties: {schedules: {type: array, items: {$ref: '#/components/schemas/Schedule'}}}}
        default: *error
  /v1/schedules/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getSchedule
      tags: [Runs]
      summary: Read a schedule.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Schedule'}}}}, default: *error}
    put:
      operationId: setSchedule
      tags: [Runs]
      summary: Create or replace a schedule.
      parameters: [{$ref: '#/components/parameters/IdempotencyKey'}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/ScheduleRequest'}}}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Schedule'}}}}, default: *error}
    delete:
      operationId: deleteSchedule
      tags: [Runs]
      summary: Delete a schedule. Runs that it has started go on.
      responses: {'204': {description: Done}, default: *error}
  /v1/schedules/{name}/pause:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/IdempotencyKey'}]
    post:
      operationId: pauseSchedule
      tags: [Runs]
      summary: Pause a schedule.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Schedule'}}}}, default: *error}
  /v1/schedules/{name}/resume:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/IdempotencyKey'}]
    post:
      operationId: resumeSchedule
      tags: [Runs]
      summary: Resume a schedule.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Schedule'}}}}, default: *error}
  /v1/schedules/{name}/run:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/IdempotencyKey'}]
    post:
      operationId: runSchedule
      tags: [Runs]
      summary: Start a schedule's run now.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Schedule'}}}}, default: *error}
  /v1/usage:
    get:
      operationId: getUsage
      tags: [Runs]
      summary: Sum tokens and cost over a period.
      parameters:
        - {name: since, in: query, schema: {type: string}, description: 'Such as 7d, 2026-11-21 or 2026-11-21T12:00:00Z.'}
        - {name: until, in: query, schema: {type: string}}
        - {name: by, in: query, schema: {type: string}, description: 'Any of agent, model, key and namespace, separated by commas. The default is the first three.'}
        - {name: interval, in: query, schema: {enum: [hour, day]}, description: 'Splits the rows by time in UTC, and gives each its `time`.'}
        - {name: agent, in: query, schema: {type: string}}
        - {name: model, in: query, schema: {type: string}}
        - {name: key, in: query, schema: {type: string}}
        - {name: namespace, in: query, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [since, until, rows, total]
                properties:
                  {since: {type: string, format: date-time}, until: {type: string, format: date-time},
                   rows: {type: array, items: {$ref: '#/components/schemas/UsageRow'}}, total: {$ref: '#/components/schemas/UsageRow'},
                   budgets: {type: array, items: {$ref: '#/components/schemas/NamespaceBudget'}},
                   key_budget: {$ref: '#/components/schemas/KeyBudget'}}
        default: *error
  /v1/disk:
    get:
      operationId: getDiskUse
      tags: [Runs]
      summary: 'Estimate what one copy of the data takes before compression, the largest part first.'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [rows, unmeasured]
                properties:
                  rows:
                    type: array
                    items:
                      type: object
                      required: [kind, name, namespace, count, bytes]
                      properties:
                        {kind: {enum: [runs, sessions, memory, documents, state, actors, rows]}, namespace: {type: [string, 'null']},
                         name: {type: [string, 'null'], description: 'An agent, a RAG pipeline or a type of actors.'}, count: {type: integer}, bytes: {type: integer}}
                  unmeasured: {type: integer, description: 'The runs and sessions that are in no row: those whose record has no size, and small ones that are still open.'}
        default: *error
  /v1/users/{user}:
    parameters: [{name: user, in: path, required: true, schema: {type: string}}]
    delete:
      operationId: eraseUser
      tags: [Memory]
      summary: "Erase an end user's actors, runs, sessions, files and memory."
      parameters: [{$ref: '#/components/parameters/Owner'}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [user, runs, sessions, memories, other_owners, warnings]
                properties:
                  user: {type: string}
                  runs: {type: integer}
                  sessions: {type: integer}
                  memories: {type: array, items: {type: string}}
                  actors: {type: integer}
                  found: {type: boolean, description: Whether the user had any data.}
                  other_owners: {type: array, items: {type: string}}
                  warnings: {type: array, items: {type: string}}
        default: *error
  /v1/audit:
    get:
      operationId: listAudit
      tags: [Runs]
      summary: List answers to questions, and changes of definitions, keys and members, newest first.
      parameters:
        - {name: action, in: query, schema: {type: string}, description: 'Such as apikey.created, or apikey.'}
        - {name: subject, in: query, schema: {type: string}}
        - {name: credential, in: query, schema: {type: string}}
        - {name: since, in: query, schema: {type: string}}
        - {name: until, in: query, schema: {type: string}}
        - {name: after, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [entries, next]
                properties:
                  next: {type: [string, 'null']}
                  entries:
                    type: array
                    items:
                      type: object
                      required: [time, action, subject, credential, node, details]
                      properties:
                        {time: {type: string, format: date-time}, action: {type: string}, subject: {type: string},
                         credential: {type: string}, namespace: {type: string}, node: {type: string}, details: {type: object},
                         uncertain: {type: boolean}}
        default: *error
  /v1/workers:
    get:
      operationId: listWorkers
      tags: [Runs]
      summary: List the attached workers.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [workers]
                properties: {workers: {type: array, items: {$ref: '#/components/schemas/Worker'}}}
        default: *error
  /v1/connect:
    get:
      operationId: connect
      tags: [Actors]
      summary: Open a connection that carries many requests at a time. Its first frame may bring the credential.
      responses: {'101': {description: A WebSocket.}, default: *error}
  /v1/workers/connect:
    get:
      operationId: connectWorker
      tags: [Runs]
      summary: Attach a worker.
      responses: {'101': {description: A WebSocket.}, default: *error}
  /v1/workers/check:
    get:
      operationId: checkWorker
      tags: [Runs]
      summary: 'Replay the open runs against a worker, without executing anything.'
      responses: {'101': {description: A WebSocket.}, default: *error}
  /v1/ws/agent/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: connectAgent
      tags: [Runs]
      summary: Talk to an agent over a WebSocket.
      parameters: [{name: session_id, in: query, schema: {type: string}}, {name: user, in: query, schema: {type: string}}]
      responses: {'101': {description: A WebSocket.}, default: *error}
  /v1/models:
    get:
      operationId: listModels
      tags: [OpenAI]
      summary: List served models and agents.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [object, data]
                properties: {object: {enum: [list]}, data: {type: array, items: {$ref: '#/components/schemas/Model'}}}
        default: *openai
  /v1/models/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getModel
      tags: [OpenAI]
      summary: Read a served model or an agent.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Model'}}}}, default: *openai}
  /v1/chat/completions:
    post:
      operationId: createChatCompletion
      tags: [OpenAI]
      summary: Complete a conversation.
      parameters:
        - {$ref: '#/components/parameters/Traceparent'}
        - {$ref: '#/components/parameters/ProviderName'}
        - {$ref: '#/components/parameters/ProviderKey'}
        - {$ref: '#/components/parameters/ModelPriority'}
        - {name: Meshnode-Session, in: header, schema: {type: string}, description: The session of an agent's run.}
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/ChatRequest'}}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {$ref: '#/components/schemas/ChatCompletion'}}, text/event-stream: {}}
        default: *openai
  /v1/responses:
    post:
      operationId: createResponse
      tags: [OpenAI]
      summary: Create a response, which is a run.
      parameters:
        - {$ref: '#/components/parameters/Traceparent'}
        - {$ref: '#/components/parameters/ProviderName'}
        - {$ref: '#/components/parameters/ProviderKey'}
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [model, input]
              properties:
                model: {type: string}
                input: {type: [string, array]}
                previous_response_id: {type: [string, 'null']}
                stream: {type: [boolean, 'null']}
                background: {type: [boolean, 'null']}
      responses: &response
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id, object, created_at, model, status, output]
                properties:
                  id: {type: string}
                  status: {enum: [queued, in_progress, completed, incomplete, failed, cancelled]}
                  output: {type: array, items: {type: object}}
            text/event-stream: {}
        default: *openai
  /v1/responses/{id}:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    get:
      operationId: getResponse
      tags: [OpenAI]
      summary: Read a response, or stream it.
      parameters:
        - {name: stream, in: query, schema: {type: boolean}}
        - {name: starting_after, in: query, schema: {type: integer}, description: The sequence_number of the last event received.}
        - {name: include, in: query, schema: {type: string}, description: Has no effect.}
        - {name: 'include[]', in: query, schema: {type: string}, description: Has no effect.}
        - {name: include_obfuscation, in: query, schema: {type: boolean}, description: Has no effect.}
      responses: *response
    delete:
      operationId: deleteResponse
      tags: [OpenAI]
      summary: Cancel and delete the run of a response.
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, required: [id, deleted]}}}}
        default: *openai
  /v1/responses/{id}/cancel:
    parameters: [{name: id, in: path, required: true, schema: {type: string}}]
    post:
      operationId: cancelResponse
      tags: [OpenAI]
      summary: Cancel a response.
      responses: *response
  /agui/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: runAGUI
      tags: [AG-UI]
      summary: Start, resume or rejoin a run, and stream its events.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [threadId, runId, messages]
              properties: {threadId: {type: string}, runId: {type: string}, messages: {type: array, items: {type: object}}}
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *error}
  /v1/embeddings:
    post:
      operationId: createEmbeddings
      tags: [OpenAI]
      summary: Embed texts with a served model.
      parameters: &served [{$ref: '#/components/parameters/ModelPriority'}]
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [model, input], properties: {model: {type: string}, input: {}}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [object, model, data]
                properties:
                  object: {type: string}
                  model: {type: string}
                  data:
                    type: array
                    items: {type: object, required: [index, embedding], properties: {index: {type: integer}, embedding: {}}}
        default: *openai
  /v1/completions:
    post:
      operationId: createCompletion
      tags: [OpenAI]
      summary: Continue a prompt with a served model.
      parameters: *served
      requestBody: &servedBody
        required: true
        description: It goes to the engine unchanged.
        content: {application/json: {schema: {type: object, required: [model], properties: {model: {type: string}}}}}
      responses:
        '200': &servedAnswer {description: The engine's answer., content: {application/json: {}, text/event-stream: {}}}
        default: *openai
  /v1/rerank:
    post:
      operationId: rerank
      tags: [OpenAI]
      summary: Score documents for a query with a served model.
      parameters: *served
      requestBody: *servedBody
      responses: {'200': *servedAnswer, default: *openai}
  /v1/audio/transcriptions:
    post:
      operationId: createTranscription
      tags: [OpenAI]
      summary: Transcribe a recording with a served model.
      parameters: *served
      requestBody: &recording
        required: true
        content:
          multipart/form-data:
            schema: {type: object, required: [model, file], properties: {model: {type: string}, file: {type: string, format: binary}}}
      responses: &transcript
        '200': {description: The engine's answer., content: {application/json: {}, text/plain: {}, text/vtt: {}, text/event-stream: {}}}
        default: *openai
  /v1/audio/translations:
    post:
      operationId: createTranslation
      tags: [OpenAI]
      summary: Translate a recording with a served model.
      parameters: *served
      requestBody: *recording
      responses: *transcript
  /v1/audio/speech:
    post:
      operationId: createSpeech
      tags: [OpenAI]
      summary: Speak a text with a served model.
      parameters: *served
      requestBody: *servedBody
      responses:
        '200': {description: The engine's answer., content: {'audio/*': {}, application/octet-stream: {}, text/event-stream: {}}}
        default: *openai
  /v1/messages:
    post:
      operationId: createMessage
      tags: [Anthropic]
      summary: Complete a conversation with a served model.
      parameters: &anthropic
        - {$ref: '#/components/parameters/ModelPriority'}
        - {name: beta, in: query, schema: {type: string}, description: Has no effect.}
      requestBody: *servedBody
      responses: &message {'200': *servedAnswer, default: {$ref: '#/components/responses/AnthropicError'}}
  /v1/messages/count_tokens:
    post:
      operationId: countMessageTokens
      tags: [Anthropic]
      summary: Count the tokens of a conversation for a served model.
      parameters: *anthropic
      requestBody: *servedBody
      responses: *message
  /v1/workflows:
    get:
      operationId: listWorkflows
      tags: [Workflows]
      summary: List the names of workflows and flows.
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {type: object, required: [workflows], properties: {workflows: {$ref: '#/components/schemas/Names'}}}}
        default: *error
  /v1/workflows/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getWorkflow
      tags: [Workflows]
      summary: Read a workflow.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, version, namespace, trigger, description, timeout_seconds, steps]
                properties:
                  name: {type: string}
                  version: {type: string}
                  namespace: {type: string}
                  trigger: {type: string}
                  description: {type: string}
                  timeout_seconds: {type: [integer, 'null']}
                  steps:
                    type: array
                    items: {type: object, required: [name, type], properties: {name: {type: string}, type: {type: string}}}
        default: *error
  /v1/workflows/{name}/run:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: runWorkflow
      tags: [Workflows]
      summary: Run a workflow until it ends or needs input.
      parameters: [{$ref: '#/components/parameters/Traceparent'}]
      requestBody: {content: {application/json: {schema: {type: object, properties: {query: {}, trigger: {}}}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkflowRun'}}}}
        default: *error
  /v1/workflows/register:
    post:
      operationId: registerWorkflow
      tags: [Workflows]
      summary: Apply a workflow with its agents and pipelines.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [workflow]
              properties:
                {workflow: {type: object}, agents: {type: array, items: {type: object}},
                 rag_pipelines: {type: array, items: {type: object}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [workflow_name, agents, rag_pipelines]
                properties:
                  {workflow_name: {type: string}, agents: {$ref: '#/components/schemas/Names'},
                   rag_pipelines: {$ref: '#/components/schemas/Names'}}
        default: *error
  /v1/workflows/approvals:
    get:
      operationId: listApprovals
      tags: [Workflows]
      summary: List open approvals.
      parameters: [{name: approver, in: query, schema: {type: string}}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [approvals]
                properties:
                  approvals:
                    type: array
                    items:
                      type: object
                      required: [run_id, workflow_name, step_name, approver, prompt, created_at, expires_at]
                      properties:
                        {run_id: {type: string}, workflow_name: {type: string}, step_name: {type: string},
                         approver: {type: [string, 'null']}, prompt: {type: string}, created_at: {type: string, format: date-time},
                         expires_at: {type: [string, 'null'], format: date-time}}
        default: *error
  /v1/workflows/runs/{id}:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: getWorkflowRun
      tags: [Workflows]
      summary: Read a workflow's run.
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkflowRun'}}}}
        default: *error
  /v1/workflows/runs/{id}/resume:
    parameters: [{$ref: '#/components/parameters/Id'}]
    post:
      operationId: resumeWorkflowRun
      tags: [Workflows]
      summary: Continue a run that waits for a payload.
      requestBody: {content: {application/json: {schema: {type: object, properties: {payload: {}}}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkflowRun'}}}}
        default: *error
  /v1/workflows/runs/{id}/approve:
    parameters: [{$ref: '#/components/parameters/Id'}]
    post:
      operationId: approveWorkflowRun
      tags: [Workflows]
      summary: Approve the step that waits.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [approver], properties: {approver: {type: string}, comment: {type: [string, 'null']}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkflowRun'}}}}
        default: *error
  /v1/workflows/runs/{id}/reject:
    parameters: [{$ref: '#/components/parameters/Id'}]
    post:
      operationId: rejectWorkflowRun
      tags: [Workflows]
      summary: Reject the step that waits.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [approver], properties: {approver: {type: string}, comment: {type: [string, 'null']}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkflowRun'}}}}
        default: *error
  /v1/agents/{name}/chain:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getChain
      tags: [Workflows]
      summary: Read an agent's chain.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [agent, mode, max_depth, links]
                properties:
                  agent: {type: string}
                  mode: {type: string}
                  max_depth: {type: integer}
                  links:
                    type: array
                    items:
                      type: object
                      required: [agent, depth, via, when, default]
                      properties:
                        {agent: {type: string}, depth: {type: integer}, via: {type: [string, 'null']}, when: {type: [string, 'null']},
                         default: {type: boolean}}
        default: *error
  /v1/memory/{name}/history/{session}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    get:
      operationId: getHistory
      tags: [Memory]
      summary: Read the last messages of a session.
      parameters: [{$ref: '#/components/parameters/Owner'}, {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000}}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [agent, session_id, history, limit]
                properties:
                  agent: {type: string}
                  session_id: {type: string}
                  history:
                    type: array
                    items: {type: object, required: [role, content], properties: {role: {type: string}, content: {type: string}}}
                  limit: {type: integer}
        default: *error
    delete:
      operationId: clearHistory
      tags: [Memory]
      summary: Delete a session.
      parameters: [{$ref: '#/components/parameters/Owner'}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [status, agent, session_id]
                properties: {status: {type: string}, agent: {type: string}, session_id: {type: string}}
        default: *error
  /v1/memory/{name}/semantic:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: searchMemory
      tags: [Memory]
      summary: Search semantic memory.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: query, in: query, schema: {type: string}}
        - {name: user, in: query, schema: {type: string}}
        - {name: top_k, in: query, schema: {type: integer, minimum: 1, maximum: 100}}
        - {name: session, in: query, schema: {type: string}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Passages'}}}}, default: *error}
    delete:
      operationId: clearMemory
      tags: [Memory]
      summary: 'Delete semantic memory, or that of one run.'
      parameters: [{name: run, in: query, schema: {type: string}}]
      responses: {'204': {description: Done}, default: *error}
  /v1/memory/{name}/episodic:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: listEpisodes
      tags: [Memory]
      summary: 'List episodes, the newest first.'
      parameters:
        - {name: user, in: query, schema: {type: string}}
        - {$ref: '#/components/parameters/Owner'}
        - {name: session, in: query, schema: {type: string}}
        - {name: type, in: query, schema: {type: string}}
        - {name: since, in: query, schema: {type: string}}
        - {name: text, in: query, schema: {type: string}}
        - {name: before, in: query, schema: {type: integer, minimum: 0}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [episodes, next]
                properties:
                  episodes:
                    type: array
                    items:
                      type: object
                      required: [run, time, type, input, output, tools]
                      properties:
                        {run: {type: string}, session: {type: string}, time: {type: string}, type: {type: string}, input: {type: string},
                         output: {type: string}, tools: {$ref: '#/components/schemas/Names'}}
                  next: {type: [integer, 'null']}
        default: *error
    delete:
      operationId: clearEpisodes
      tags: [Memory]
      summary: Delete episodes.
      parameters: [{$ref: '#/components/parameters/Owner'}, {name: session, in: query, schema: {type: string}}]
      responses: {'204': {description: Done}, default: *error}
  /v1/rag/ingest:
    post:
      operationId: ingestDocument
      tags: [Memory]
      summary: Add or replace a document.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [pipeline, document]
              properties:
                {pipeline: {type: string}, document: {type: string}, source: {type: [string, 'null']}, metadata: {type: [object, 'null']}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Ingested'}}}}
        default: *error
  /v1/rag/query:
    post:
      operationId: queryPipeline
      tags: [Memory]
      summary: Find passages.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [pipeline, query]
              properties:
                pipeline: {type: string}
                query: {type: string}
                top_k: {type: [integer, 'null'], minimum: 1}
                filter:
                  type: [object, 'null']
                  description: 'For each key of the metadata, or `source`, the value that a document must have, or a list of such values.'
                  additionalProperties: {type: [string, integer, boolean, array], items: {type: [string, integer, boolean]}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Passages'}}}}, default: *error}
  /v1/rag/pipelines:
    get:
      operationId: listPipelines
      tags: [Memory]
      summary: List pipelines.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [pipelines]
                properties: {pipelines: {type: array, items: {type: object, required: [name], properties: {name: {type: string}}}}}
        default: *error
    post:
      operationId: createPipeline
      tags: [Memory]
      summary: Create a pipeline from its definition.
      requestBody: &pipeline
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [metadata, spec]
              properties:
                metadata: {type: object, required: [name], properties: {name: {type: string}}}
                spec: {type: object}
      responses:
        '201': &pipelineChanged
          description: Done
          content:
            application/json:
              schema:
                type: object
                required: [name, status]
                properties: {name: {type: string}, status: {enum: [created, updated, deleted]}}
        default: *error
  /v1/rag/pipelines/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    put:
      operationId: replacePipeline
      tags: [Memory]
      summary: Replace a pipeline's definition.
      requestBody: *pipeline
      responses: {'200': *pipelineChanged, default: *error}
    delete:
      operationId: deletePipeline
      tags: [Memory]
      summary: Delete a pipeline's definition. Its documents stay.
      responses: {'200': *pipelineChanged, default: *error}
    get:
      operationId: getPipeline
      tags: [Memory]
      summary: Read a pipeline's definition.
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *error}
  /v1/rag/pipelines/{name}/documents:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: listDocuments
      tags: [Memory]
      summary: List the documents by their sources.
      parameters:
        - {name: after, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 1000}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [documents, next]
                properties:
                  next: {type: [string, 'null']}
                  documents:
                    type: array
                    items:
                      type: object
                      required: [source, path, chunks]
                      properties:
                        {source: {type: string}, path: {type: [string, 'null']}, chunks: {type: [integer, 'null']}, metadata: {type: object}}
        default: *error
    put:
      operationId: putDocument
      tags: [Memory]
      summary: Add or replace a document from a file of up to 50 MiB.
      parameters:
        - {name: source, in: query, required: true, schema: {type: string}, description: Its ending gives the format.}
        - {name: path, in: query, schema: {type: string}, description: The file's absolute path on the client.}
        - {name: metadata, in: query, schema: {type: string}, description: A JSON object.}
        - {$ref: '#/components/parameters/Encoding'}
      requestBody: {required: true, content: {application/octet-stream: {}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Ingested'}}}}
        default: *error
    delete:
      operationId: deleteDocuments
      tags: [Memory]
      summary: 'Delete one document, or all.'
      parameters: [{name: source, in: query, schema: {type: string}}]
      responses: {'204': {description: Done}, default: *error}
  /v1/tools:
    get:
      operationId: listTools
      tags: [Memory]
      summary: List the built-in tools.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Tools'}}}}, default: *error}
  /v1/tools/builtin:
    get:
      operationId: listBuiltinTools
      tags: [Memory]
      summary: The same as /v1/tools.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Tools'}}}}, default: *error}
  /v1/tools/execute:
    post:
      operationId: executeTool
      tags: [Memory]
      summary: Call a built-in tool outside a run.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [tool_name], properties: {tool_name: {type: string}, arguments: {type: object}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [tool, result, status]
                properties: {tool: {type: string}, result: {}, status: {type: string}}
        default: *error
  /v1/agents/{name}/channels/{type}/webhook:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Type'}]
    get:
      operationId: verifyChannel
      tags: [Channels]
      summary: Confirm a subscription.
      parameters:
        [{name: hub.mode, in: query, schema: {type: string}}, {name: hub.verify_token, in: query, schema: {type: string}},
         {name: hub.challenge, in: query, schema: {type: string}}, {name: hub_mode, in: query, schema: {type: string}},
         {name: hub_verify_token, in: query, schema: {type: string}}, {name: hub_challenge, in: query, schema: {type: string}}]
      responses: {'200': {description: OK, content: {text/plain: {}}}, default: *error}
    post:
      operationId: receiveChannel
      tags: [Channels]
      summary: Receive messages, a signed event, or a click on a button in Slack.
      description: The type is webhook, slack or whatsapp. The status is `failed` for a repeated event whose run has failed.
      parameters: [{name: X-Hub-Signature-256, in: header, schema: {type: string}, description: sha256= and the HMAC of the body.},
                   {name: X-Gitlab-Token, in: header, schema: {type: string}, description: "GitLab's secret token, for the type webhook."}]
      requestBody: {required: true, content: {application/json: {schema: {type: object}}, application/x-www-form-urlencoded: {schema: {type: object}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                properties: {status: {type: string}, runs: {$ref: '#/components/schemas/Names'}, run: {type: string}, output: {}, challenge: {type: string}, hint: {type: string},
                  reason: {type: string, description: Why no run has started.}, warnings: {type: array, items: {type: string}}}
        default: *error
  /v1/channels/whatsapp/webhook:
    get:
      operationId: verifyWhatsApp
      tags: [Channels]
      summary: Confirm a subscription.
      parameters:
        [{name: hub.mode, in: query, schema: {type: string}}, {name: hub.verify_token, in: query, schema: {type: string}},
         {name: hub.challenge, in: query, schema: {type: string}}, {name: hub_mode, in: query, schema: {type: string}},
         {name: hub_verify_token, in: query, schema: {type: string}}, {name: hub_challenge, in: query, schema: {type: string}}]
      responses: {'200': {description: OK, content: {text/plain: {}}}, default: *error}
    post:
      operationId: receiveWhatsApp
      tags: [Channels]
      summary: Receive messages.
      parameters: [{name: X-Hub-Signature-256, in: header, schema: {type: string}, description: sha256= and the HMAC of the body.}]
      requestBody: {required: true, content: {application/json: {schema: {type: object}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [status]
                properties: {status: {type: string}, runs: {$ref: '#/components/schemas/Names'}, run: {type: string}, output: {},
                  reason: {type: string, description: Why no run has started.}, warnings: {type: array, items: {type: string}}}
        default: *error
  /v1/kv:
    parameters: [{name: namespace, in: query, schema: {type: string}}]
    get:
      operationId: listValues
      tags: [Store]
      summary: 'List keys, or watch them.'
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: match, in: query, schema: {type: string}}
        - {name: from, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}}
        - {name: watch, in: query, schema: {type: boolean}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Entries'}}, text/event-stream: {}}}
        default: *error
  /v1/kv/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}, {name: namespace, in: query, schema: {type: string}}]
    get:
      operationId: getValue
      tags: [Store]
      summary: Read a key. The header Meshnode-Revision has its revision.
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
    put:
      operationId: putValue
      tags: [Store]
      summary: Write a key.
      parameters:
        - {name: revision, in: query, schema: {type: integer, minimum: 0}, description: The expected one; 0 if it must not exist.}
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Age'}
      requestBody: {content: {application/octet-stream: {}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [revision], properties: {revision: {type: integer}}}}}
        default: *error
    delete:
      operationId: deleteValue
      tags: [Store]
      summary: Delete a key.
      parameters:
        - {name: revision, in: query, schema: {type: integer, minimum: 0}}
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Age'}
      responses: {'204': {description: Done}, default: *error}
  /v1/artifacts:
    parameters: [{name: namespace, in: query, schema: {type: string}}]
    get:
      operationId: listArtifacts
      tags: [Store]
      summary: List artifacts.
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: match, in: query, schema: {type: string}}
        - {name: from, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Entries'}}}}, default: *error}
  /v1/artifacts/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}, {name: namespace, in: query, schema: {type: string}}]
    get:
      operationId: getArtifact
      tags: [Store]
      summary: Read an artifact. The header Meshnode-Revision has its revision.
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
    put:
      operationId: putArtifact
      tags: [Store]
      summary: Write an artifact.
      parameters:
        - {name: revision, in: query, schema: {type: integer, minimum: 0}, description: The expected one; 0 if it must not exist.}
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Age'}
      requestBody: {content: {application/octet-stream: {}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [revision], properties: {revision: {type: integer}}}}}
        default: *error
    delete:
      operationId: deleteArtifact
      tags: [Store]
      summary: Delete an artifact.
      parameters:
        - {name: revision, in: query, schema: {type: integer, minimum: 0}}
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Age'}
      responses: {'204': {description: Done}, default: *error}
  /v1/subjects/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}, {name: namespace, in: query, schema: {type: string}}]
    post:
      operationId: publish
      tags: [Store]
      summary: Publish to a subject.
      parameters: [{name: Meshnode-Headers, in: header, schema: {type: string}, description: A JSON object of strings.}]
      requestBody: {content: {application/octet-stream: {}}}
      responses: {'204': {description: Done}, default: *error}
    get:
      operationId: subscribe
      tags: [Store]
      summary: Subscribe to the subjects that match a pattern.
      parameters: [{name: group, in: query, schema: {type: string}}]
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *error}
  /v1/agents/{name}/files:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: listFiles
      tags: [Store]
      summary: List the files below /state.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: session, in: query, schema: {type: string}}
        - {name: run, in: query, schema: {type: string}, description: 'An open run, for the files of its session, user or route.'}
        - {name: shared, in: query, schema: {type: boolean}, description: Includes the shared files; the default for an Asya actor.}
        - {$ref: '#/components/parameters/FilesStep'}
        - {name: prefix, in: query, schema: {type: string}}
        - {name: from, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 50000}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [files]
                properties:
                  files:
                    type: array
                    items:
                      type: object
                      required: [path, size, modified]
                      properties: {path: {type: string}, size: {type: integer}, modified: {type: string, format: date-time}, revision: {type: integer}}
                  next: {type: string}
        default: *error
    delete:
      operationId: deleteFiles
      tags: [Store]
      summary: Delete the files of an owner's runs without a session.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: shared, in: query, schema: {type: boolean}, description: Deletes all shared files of the namespace.}
      responses: {'204': {description: Done}, default: *error}
  /v1/agents/{name}/files/{path}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Rest'}]
    get:
      operationId: getFile
      tags: [Store]
      summary: Read a file.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: session, in: query, schema: {type: string}}
        - {name: run, in: query, schema: {type: string}, description: 'An open run, for the files of its session, user or route.'}
        - {name: shared, in: query, schema: {type: boolean}, description: Includes the shared files; the default for an Asya actor.}
        - {$ref: '#/components/parameters/FilesStep'}
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
    put:
      operationId: putFile
      tags: [Store]
      summary: Write a shared file.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: session, in: query, schema: {type: string}}
        - {name: run, in: query, schema: {type: string}, description: 'An open run, for the files of its session, user or route.'}
        - {name: shared, in: query, schema: {type: boolean}, description: Includes the shared files; the default for an Asya actor.}
        - {name: revision, in: query, schema: {type: integer, minimum: 0}, description: The expected one; 0 if it must not exist.}
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Age'}
      requestBody: {content: {application/octet-stream: {}}}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [revision], properties: {revision: {type: integer}}}}}
        default: *error
    delete:
      operationId: deleteFile
      tags: [Store]
      summary: Delete a shared file.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: session, in: query, schema: {type: string}}
        - {name: run, in: query, schema: {type: string}, description: 'An open run, for the files of its session, user or route.'}
        - {name: shared, in: query, schema: {type: boolean}, description: Includes the shared files; the default for an Asya actor.}
        - {name: revision, in: query, schema: {type: integer, minimum: 0}, description: The expected one; 0 if it must not exist.}
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Age'}
      responses: {'204': {description: Done}, default: *error}
  /v1/agents/{name}/sessions/{session}/workspace:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    get:
      operationId: listSessionWorkspace
      tags: [Workspaces]
      summary: List the files, directories and links of a session's workspace.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {$ref: '#/components/parameters/WorkspacePath'}
        - {$ref: '#/components/parameters/WorkspaceFrom'}
        - {$ref: '#/components/parameters/WorkspaceChanged'}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000}, description: 'The default is 1,000.'}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceListing'}}}}, default: *error}
    put:
      operationId: putSessionWorkspace
      tags: [Workspaces]
      summary: Put the members of a tar archive into a session's workspace, all or none.
      description: >-
        It creates the session, and gets 409 while the session has an open run. If the agent has input guardrails, only its
        admins may put files. A refusal during a large upload may close the connection, so send `dry_run` first.
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {name: path, in: query, schema: {type: string}, description: The directory that gets the members. The default is the top.}
        - {name: replace, in: query, schema: {type: boolean}, description: Remove what that directory had before.}
        - {name: base, in: query, schema: {type: string}, description: The base that a new session begins with. The default is `default`.}
        - {name: if_revision, in: query, schema: {type: string}, description: Answer 409 unless `/versions` still has this `revision`.}
        - {name: dry_run, in: query, schema: {type: boolean}, description: Only check that the caller could put files now. It needs no body.}
      requestBody: {description: An archive without compression., content: {application/x-tar: {}}}
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {type: object, required: [files, bytes], properties: {files: {type: integer}, bytes: {type: integer}}}}
        default: *error
  /v1/agents/{name}/sessions/{session}/workspace/file:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    get:
      operationId: getSessionWorkspaceFile
      tags: [Workspaces]
      summary: Read one file. It follows no link.
      parameters: [{$ref: '#/components/parameters/Owner'}, {name: path, in: query, required: true, schema: {type: string}}]
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
  /v1/agents/{name}/sessions/{session}/workspace/archive:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    get:
      operationId: getSessionWorkspaceArchive
      tags: [Workspaces]
      summary: Read the content of a directory, or one file, as a tar archive.
      description: 'The format is pax. Directories come first, and files in any order.'
      parameters: [{$ref: '#/components/parameters/Owner'}, {$ref: '#/components/parameters/WorkspacePath'}]
      responses: {'200': {description: OK, content: {application/x-tar: {}}}, default: *error}
  /v1/agents/{name}/sessions/{session}/workspace/diff:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    get:
      operationId: getSessionWorkspaceDiff
      tags: [Workspaces]
      summary: Read how the files differ from those that were put.
      description: 'It leaves out directories, changes of times, and .meshnode/outputs. It also leaves out .git and what git ignores,
        unless `path` names that. A later page gets 409 if the diff has changed since the first.'
      parameters:
        - {$ref: '#/components/parameters/Owner'}
        - {$ref: '#/components/parameters/WorkspacePath'}
        - {$ref: '#/components/parameters/WorkspaceFrom'}
        - {$ref: '#/components/parameters/DiffIgnored'}
        - {$ref: '#/components/parameters/DiffBrief'}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceDiff'}}}}, default: *error}
  /v1/agents/{name}/sessions/{session}/workspace/versions:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Session'}]
    get:
      operationId: getSessionWorkspaceVersions
      tags: [Workspaces]
      summary: Read the version of each path, to compare the files with a local directory.
      description: A session or a path that does not exist has no files.
      parameters: [{$ref: '#/components/parameters/Owner'}, {$ref: '#/components/parameters/WorkspacePath'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceVersions'}}}}, default: *error}
  /v1/agents/{name}/bases:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: listBases
      tags: [Workspaces]
      summary: List the bases with which an agent's new workspaces can begin.
      responses:
        '200':
          description: OK
          content:
            application/json: {schema: {type: object, required: [bases], properties: {bases: {type: array, items: {$ref: '#/components/schemas/Base'}}}}}
        default: *error
  /v1/agents/{name}/bases/{base}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Base'}]
    post:
      operationId: takeBase
      tags: [Workspaces]
      summary: Make a session's files the base.
      description: It gets 409 if the session has an open run or an end user, or if its owner is in another namespace than the agent.
      parameters: [{$ref: '#/components/parameters/Owner'}]
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, required: [session], additionalProperties: false, properties: {session: {type: string}}}}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Base'}}}}, default: *error}
    delete:
      operationId: deleteBase
      tags: [Workspaces]
      summary: Delete a base. Sessions that have begun with it keep their files.
      responses: {'204': {description: Deleted}, default: *error}
  /v1/agents/{name}/bases/{base}/workspace:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Base'}]
    get:
      operationId: listBaseWorkspace
      tags: [Workspaces]
      summary: List the files, directories and links of a base.
      parameters:
        - {$ref: '#/components/parameters/WorkspacePath'}
        - {$ref: '#/components/parameters/WorkspaceFrom'}
        - {$ref: '#/components/parameters/WorkspaceChanged'}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000}, description: 'The default is 1,000.'}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceListing'}}}}, default: *error}
    put:
      operationId: putBase
      tags: [Workspaces]
      summary: Make the members of a tar archive the base, all or none.
      description: A refusal during a large upload may close the connection, so send `dry_run` first.
      parameters:
        - {name: path, in: query, schema: {type: string}, description: The directory that gets the members. The default is the top.}
        - {name: replace, in: query, schema: {type: boolean}, description: Remove what that directory had before. The default is true.}
        - {name: dry_run, in: query, schema: {type: boolean}, description: Only check that the caller could store the base. The answer has no name.}
      requestBody: {description: An archive without compression., content: {application/x-tar: {}}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Base'}}}}, default: *error}
  /v1/agents/{name}/bases/{base}/workspace/file:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Base'}]
    get:
      operationId: getBaseWorkspaceFile
      tags: [Workspaces]
      summary: Read one file. It follows no link.
      parameters: [{name: path, in: query, required: true, schema: {type: string}}]
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
  /v1/agents/{name}/bases/{base}/workspace/archive:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Base'}]
    get:
      operationId: getBaseWorkspaceArchive
      tags: [Workspaces]
      summary: Read the content of a directory, or one file, as a tar archive.
      description: 'The format is pax. Directories come first, and files in any order.'
      parameters: [{$ref: '#/components/parameters/WorkspacePath'}]
      responses: {'200': {description: OK, content: {application/x-tar: {}}}, default: *error}
  /v1/agents/{name}/bases/{base}/workspace/diff:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Base'}]
    get:
      operationId: getBaseWorkspaceDiff
      tags: [Workspaces]
      summary: Read the files of a base as patches that add them.
      description: 'It leaves out directories, changes of times, and .meshnode/outputs. It also leaves out .git and what git ignores,
        unless `path` names that. A later page gets 409 if the diff has changed since the first.'
      parameters:
        - {$ref: '#/components/parameters/WorkspacePath'}
        - {$ref: '#/components/parameters/WorkspaceFrom'}
        - {$ref: '#/components/parameters/DiffIgnored'}
        - {$ref: '#/components/parameters/DiffBrief'}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceDiff'}}}}, default: *error}
  /v1/agents/{name}/bases/{base}/workspace/versions:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Base'}]
    get:
      operationId: getBaseWorkspaceVersions
      tags: [Workspaces]
      summary: Read the version of each path, to compare the files with a local directory.
      description: A path that does not exist has no files.
      parameters: [{$ref: '#/components/parameters/WorkspacePath'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceVersions'}}}}, default: *error}
  /v1/runs/{id}/workspace/versions:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: getRunWorkspaceVersions
      tags: [Workspaces]
      summary: Read the version of each path, to compare the files with a local directory.
      parameters: [{$ref: '#/components/parameters/WorkspaceStep'}, {$ref: '#/components/parameters/WorkspacePath'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceVersions'}}}}, default: *error}
  /v1/runs/{id}/workspace:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: listRunWorkspace
      tags: [Workspaces]
      summary: List the files, directories and links of a run's workspace.
      parameters:
        - {$ref: '#/components/parameters/WorkspaceStep'}
        - {$ref: '#/components/parameters/WorkspacePath'}
        - {$ref: '#/components/parameters/WorkspaceFrom'}
        - {$ref: '#/components/parameters/WorkspaceChanged'}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000}, description: 'The default is 1,000.'}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceListing'}}}}, default: *error}
  /v1/runs/{id}/workspace/file:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: getRunWorkspaceFile
      tags: [Workspaces]
      summary: Read one file. It follows no link.
      parameters: [{$ref: '#/components/parameters/WorkspaceStep'}, {name: path, in: query, required: true, schema: {type: string}}]
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
  /v1/runs/{id}/workspace/archive:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: getRunWorkspaceArchive
      tags: [Workspaces]
      summary: Read the content of a directory, or one file, as a tar archive.
      description: 'The format is pax. Directories come first, and files in any order.'
      parameters: [{$ref: '#/components/parameters/WorkspaceStep'}, {$ref: '#/components/parameters/WorkspacePath'}]
      responses: {'200': {description: OK, content: {application/x-tar: {}}}, default: *error}
  /v1/runs/{id}/workspace/diff:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: getRunWorkspaceDiff
      tags: [Workspaces]
      summary: Read what a run or one of its steps has changed.
      description: 'It leaves out directories, changes of times, and .meshnode/outputs. It also leaves out .git and what git ignores,
        unless `path` names that. A later page gets 409 if the diff has changed since the first.'
      parameters:
        - {$ref: '#/components/parameters/WorkspaceStep'}
        - {$ref: '#/components/parameters/WorkspacePath'}
        - {$ref: '#/components/parameters/WorkspaceFrom'}
        - {$ref: '#/components/parameters/DiffIgnored'}
        - {$ref: '#/components/parameters/DiffBrief'}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/WorkspaceDiff'}}}}, default: *error}
  /v1/send/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    post:
      operationId: sendMessage
      tags: [Actors]
      summary: Send a message.
      parameters:
        - {$ref: '#/components/parameters/IdempotencyKey'}
        - {$ref: '#/components/parameters/Delivery'}
        - {$ref: '#/components/parameters/Traceparent'}
        - {$ref: '#/components/parameters/Priority'}
        - {$ref: '#/components/parameters/Sender'}
        - {$ref: '#/components/parameters/Deadline'}
        - name: Meshnode-Patience-Ms
          in: header
          schema: {type: integer, minimum: 1, maximum: 3600000}
          description: The timeout for the acknowledgement.
        - {name: Meshnode-Delay-Ms, in: header, schema: {type: integer, minimum: 1}, description: A delay before delivery.}
        - {$ref: '#/components/parameters/ActorMethod'}
        - {name: Meshnode-Batch, in: header, schema: {enum: [lines]}, description: Each line is a message.}
      requestBody: {content: {application/json: {schema: {}}, application/octet-stream: {}}}
      responses:
        '202':
          description: Accepted
          content:
            application/json:
              schema: {type: object, required: [id, path], properties: {id: {type: string}, path: {type: string}, count: {type: integer}}}
        default: *error
  /v1/call/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    post:
      operationId: callActor
      tags: [Actors]
      summary: 'Send a message, and wait for the reply.'
      parameters:
        [{$ref: '#/components/parameters/IdempotencyKey'}, {$ref: '#/components/parameters/Delivery'},
         {$ref: '#/components/parameters/Traceparent'}, {$ref: '#/components/parameters/Priority'},
         {$ref: '#/components/parameters/Sender'}, {$ref: '#/components/parameters/Deadline'}, {$ref: '#/components/parameters/ActorMethod'}]
      requestBody: {content: {application/json: {schema: {}}, application/octet-stream: {}}}
      responses:
        '200':
          description: OK
          headers:
            Meshnode-Position: {schema: {type: string}, description: "For a method, the position in the actor's events at the end of its turn."}
          content: {application/json: {schema: {}}, application/octet-stream: {}}
        default: *error
  /v1/actors:
    get:
      operationId: listActors
      tags: [Actors]
      summary: List actors in the order of their paths.
      parameters: &actorQuery
        - {name: prefix, in: query, schema: {type: string}, description: Spelled like a path.}
        - {name: after, in: query, schema: {type: string}, description: The `next` of the previous page.}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000}, description: 'By default 10,000 for each member.'}
        - {name: stuck, in: query, schema: {type: boolean}, description: Only actors whose messages do not advance.}
      responses: &actorPage
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [actors, missing, leaderless]
                properties:
                  actors:
                    type: array
                    items:
                      type: object
                      required: [path, node, definition, state, depth, processed]
                      properties:
                        {path: {type: string}, node: {type: string}, definition: {type: string}, state: {type: string},
                         depth: {type: integer}, processed: {type: integer}, turn_age_ms: {type: integer}, attempt: {type: integer},
                         last_error: {type: string}, worker: {type: string}, stuck: {type: string}}
                  next: {type: string}
                  missing: {$ref: '#/components/schemas/Names'}
                  leaderless: {type: integer}
        default: *error
  /v1/actor-list:
    get:
      operationId: listOwnActors
      tags: [Actors]
      summary: List the actors that the caller's namespace has, or all for the mesh's admin.
      parameters: *actorQuery
      responses: *actorPage
  /v1/actors/{path}:
    parameters:
      - {name: path, in: path, required: true, schema: {type: string}, description: "The actor's path. For POST, `:retry`, `:skip` or `:restore` follows it."}
    get:
      operationId: getOwnActorData
      tags: [Actors]
      summary: 'Read an actor as GET /v1/state/{path} does, also as the admin of its namespace.'
      parameters: [{name: after, in: query, schema: {type: string}}]
      responses: &actorRecords
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [path, records]
                properties:
                  path: {type: string}
                  version: {type: integer, description: Also the ETag.}
                  records:
                    type: array
                    items: {type: object, required: [path, type], properties: {path: {type: string}, type: {enum: [state, timer, message, row, unfinished_import]}}}
                  next: {type: [string, 'null']}
        default: *error
    post:
      operationId: unblockActor
      tags: [Actors]
      summary: Cut off a turn or end a pause. With `:skip`, the message becomes a dead letter. `:restore` undoes the latest migration instead.
      parameters:
        - {name: message, in: query, schema: {type: string}, description: 'The id of the message to skip. Without it, `:skip` gets 409 unless the actor is stuck.'}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [path], properties: {path: {type: string}, message_id: {type: string}, version: {type: integer}, keys: {type: array, items: {type: string}}}}}}
        default: *error
  /v1/actor-types:
    get:
      operationId: listActorTypes
      tags: [Actors]
      summary: List the types of actors, with their methods, workers and backlog.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [types, missing]
                properties:
                  types:
                    type: array
                    items:
                      type: object
                      required: [name, path, handler, versions, methods, watchable, workers, waiting, dead_letters]
                      properties:
                        {name: {type: string}, path: {type: string}, handler: {enum: [worker, exec]}, description: {type: string},
                         namespace: {type: string}, version: {type: string}, pinned: {type: string},
                         versions: {$ref: '#/components/schemas/Names'},
                         methods: {type: array, items: {type: object, required: [name], properties:
                           {name: {type: string}, description: {type: string}, readonly: {type: boolean}, browser: {type: boolean},
                            input_schema: {}, output_schema: {}}}},
                         tables: {type: array, items: {type: object, required: [name, key], properties:
                           {name: {type: string}, key: {type: [string, array]}, schema: {}}}},
                         state_schema: {type: object}, watchable: {type: boolean}, timeout_ms: {type: integer},
                         workers: {type: integer}, waiting: {type: integer}, dead_letters: {type: integer}}
                  missing: {$ref: '#/components/schemas/Names'}
        default: *error
  /v1/actor-types/{name}/pin:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: pinActorType
      tags: [Actors]
      summary: Move the actors of a type to one version, or with null to the newest again.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [version]
              properties:
                version: {type: [string, 'null']}
                force: {type: boolean, description: Pins a version that cannot read the stored states.}
      responses: {'204': {description: Done}, default: *error}
  /v1/events/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    get:
      operationId: listenToActor
      tags: [Actors]
      summary: Stream an actor's events. They are named `ready`, `event`, `gap` and `error`, and their ids are positions.
      parameters:
        - {name: after, in: query, schema: {type: string}, description: 'The position of an event or a reply. Without one, the stream begins now.'}
        - {$ref: '#/components/parameters/LastEventID'}
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *error}
  /v1/watch/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    get:
      operationId: watchActor
      tags: [Actors]
      summary: Follow an actor's state. Each event `state` has `path`, `version`, `state` and `code_version`, and may have `versions` and `unmigrated`.
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *error}
  /v1/explain/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    get:
      operationId: explainActor
      tags: [Actors]
      summary: Explain where an actor runs.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [path, partition, wanted, moves, definition, candidates, host_moves]
                properties:
                  path: {type: string}
                  partition: {type: integer}
                  leader: {type: string}
                  wanted: {$ref: '#/components/schemas/Names'}
                  moves: {type: array, items: {$ref: '#/components/schemas/Move'}}
                  definition: {type: string}
                  host: {type: string}
                  token: {type: string}
                  waiting: {type: integer}
                  last_change:
                    type: object
                    description: The latest turn that changed the state or the rows. An operator's change removes it.
                    required: [at]
                    properties:
                      at: {type: integer, description: Milliseconds since 1970.}
                      method: {type: string}
                      caller: {type: string}
                  obstacle: {type: string}
                  candidates:
                    type: array
                    items:
                      type: object
                      required: [node, finding, reason, score, parts]
                      properties:
                        node: {type: string}
                        finding: {type: string}
                        reason: {type: string}
                        score: {type: integer}
                        parts:
                          type: array
                          items:
                            type: object
                            required: [criterion, points, because]
                            properties: {criterion: {type: string}, points: {type: integer}, because: {type: string}}
                  host_moves: {type: array, items: {$ref: '#/components/schemas/Move'}}
        default: *error
  /v1/states:
    get:
      operationId: listStates
      tags: [Actors]
      summary: 'List the actors that have state, rows or named timers, in the order of their paths.'
      parameters:
        - {name: pattern, in: query, required: true, schema: {type: string}, description: A path in which `*` stands for one whole segment.}
        - {name: after, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 10000, default: 1000}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [actors, versions, next]
                properties:
                  actors:
                    type: array
                    items:
                      type: object
                      required: [path, version, code_version, unmigrated, state]
                      properties:
                        path: {type: string}
                        version: {type: integer}
                        code_version: {type: [string, 'null']}
                        unmigrated: {type: boolean, description: 'A version after `code_version`, up to the current one, has a `migrate`.'}
                        state: {type: object}
                  versions: {type: array, items: {type: string}, description: "The versions of the pattern's type, oldest first."}
                  next: {type: [string, 'null']}
        default: *error
  /v1/exists/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    get:
      operationId: actorExists
      tags: [Actors]
      summary: 'Tell whether an actor has state, rows or named timers.'
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [exists], properties: {exists: {type: boolean}}}}}
        default: *error
  /v1/tables/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    get:
      operationId: readTables
      tags: [Actors]
      summary: Name an actor's tables that have rows. With `table`, read a page of its rows.
      parameters:
        - {name: table, in: query, schema: {type: string}}
        - {name: after, in: query, schema: {type: string}, description: A key in JSON.}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 1000, default: 100}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                properties:
                  tables: {$ref: '#/components/schemas/Names'}
                  rows:
                    type: array
                    items: {type: object, required: [key, value], properties: {key: {}, value: {}, version: {type: string}, exact: {type: object}}}
                  next: {type: [string, 'null']}
        default: *error
  /v1/export:
    get:
      operationId: exportActors
      tags: [Actors]
      summary: Read a page of one partition's actors, each with all its records.
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: partition, in: query, schema: {type: integer, minimum: 0, default: 0}}
        - {name: after, in: query, schema: {type: string}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [actors, partitions, next]
                properties:
                  actors:
                    type: array
                    items:
                      type: object
                      required: [path]
                      properties:
                        path: {type: string}
                        records: {type: array, items: {type: object}}
                        paged: {type: boolean, description: 'The records are left out. GET /v1/state/{path} reads them in pages.'}
                  partitions: {type: integer}
                  next: {type: [string, 'null']}
        default: *error
  /v1/import:
    post:
      operationId: importActors
      tags: [Actors]
      summary: Create actors from exported records. It overwrites none, so a request can be repeated.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: array
              maxItems: 8192
              items:
                type: object
                required: [path, records]
                properties:
                  path: {type: string}
                  records: {type: array, items: {type: object}, description: 'At most 1,023 of the types `state` and `row`, 256 of the type `timer`, and 1.5 MiB.'}
                  part:
                    type: object
                    description: A larger actor comes in parts, one after the other. It takes no turns before its last part.
                    required: [index, follows, digest]
                    properties:
                      index: {type: integer, minimum: 0}
                      follows: {type: string, description: The `digest` of the part before.}
                      digest: {type: string, description: The sender's digest of this part and all earlier ones.}
                      last: {type: boolean}
      responses:
        '200':
          description: The elements that neither list names are imported.
          content:
            application/json:
              schema:
                type: object
                required: [present, refused]
                properties:
                  present: {type: array, items: {type: integer}, description: The indexes of the elements whose actors have this data already.}
                  refused:
                    type: array
                    items: {type: object, required: [index, reason], properties: {index: {type: integer}, reason: {type: string}}}
        default: *error
  /v1/state:
    get:
      operationId: listStoredActors
      tags: [Actors]
      summary: List actors that have data.
      parameters: [{name: prefix, in: query, schema: {type: string}}, {name: after, in: query, schema: {type: string}}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [actors]
                properties:
                  actors:
                    type: array
                    items: {type: object, required: [path, definition], properties: {path: {type: string}, definition: {type: string}}}
                  next: {type: [string, 'null']}
        default: *error
  /v1/state/{path}:
    parameters: [{$ref: '#/components/parameters/Rest'}]
    get:
      operationId: getActorData
      tags: [Actors]
      summary: 'Read an actor''s state, timers, mailbox and rows.'
      parameters: [{name: after, in: query, schema: {type: string}}]
      responses: *actorRecords
    patch:
      operationId: patchActorState
      tags: [Actors]
      summary: Change keys of an actor's state, in a turn of their own.
      parameters: [{name: If-Match, in: header, required: true, schema: {type: string}, description: The actor's version. Another one gets 412.}]
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              properties:
                set: {type: object}
                delete: {$ref: '#/components/schemas/Names'}
                unmigrated: {type: boolean, description: 'Writes unchecked values to a state that is not migrated yet, which is otherwise refused.'}
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [path, version], properties: {path: {type: string}, version: {type: integer}}}}}
        default: *error
    delete:
      operationId: deleteActorData
      tags: [Actors]
      summary: Delete an actor's data.
      responses: {'204': {description: Done}, default: *error}
  /v1/deadletters:
    get:
      operationId: listDeadLetters
      tags: [Actors]
      summary: List dead letters.
      parameters:
        - {name: prefix, in: query, schema: {type: string}}
        - {name: after, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 1, maximum: 256}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [dead_letters, missing, leaderless]
                properties:
                  {dead_letters: {type: array, items: {$ref: '#/components/schemas/DeadLetter'}}, next: {type: string},
                   missing: {$ref: '#/components/schemas/Names'}, leaderless: {type: integer}}
        default: *error
  /v1/deadletters/{id}:
    parameters: [{$ref: '#/components/parameters/Id'}]
    get:
      operationId: getDeadLetter
      tags: [Actors]
      summary: Read a dead letter with its body.
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetter'}}}}
        default: *error
  /v1/deadletters/replay:
    post:
      operationId: replayDeadLetters
      tags: [Actors]
      summary: Deliver dead letters again.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterSelection'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterResult'}}}}
        default: *error
  /v1/deadletters/purge:
    post:
      operationId: purgeDeadLetters
      tags: [Actors]
      summary: Delete dead letters.
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterSelection'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/DeadLetterResult'}}}}
        default: *error
  /v1/definitions:
    get:
      operationId: listDefinitions
      tags: [Definitions]
      summary: List definitions.
      parameters: [{name: kind, in: query, schema: {type: string}, description: Actor by default; `all` for every kind.}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Definitions'}}}}
        default: *error
    post:
      operationId: applyDefinitions
      tags: [Definitions]
      summary: Apply documents atomically.
      parameters:
        - {name: dry_run, in: query, schema: {type: boolean}}
        - {name: watched, in: query, schema: {type: boolean}, description: The files come from a watched directory.}
        - {name: Meshnode-Directory, in: header, schema: {type: string}, description: For relative commands; percent-encoded.}
      requestBody:
        required: true
        content:
          application/yaml: {schema: {type: string}}
          application/json:
            schema:
              type: object
              required: [apiVersion, kind, metadata, spec]
              properties:
                {apiVersion: {type: string}, kind: {type: string},
                 metadata: {type: object, required: [name], properties: {name: {type: string}}}, spec: {type: object}}
          application/vnd.meshnode.files+json:
            schema:
              type: object
              required: [files]
              properties:
                files:
                  type: array
                  items:
                    type: object
                    required: [name, text]
                    properties: {name: {type: string}, text: {type: string}, directory: {type: string}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Definitions'}}}}
        default: *error
  /v1/definitions/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getDefinition
      tags: [Definitions]
      summary: 'Read a definition, or its source.'
      parameters: [{name: kind, in: query, schema: {type: string}}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Definition'}}, application/yaml: {}}}
        default: *error
    delete:
      operationId: deleteDefinition
      tags: [Definitions]
      summary: Delete a definition.
      parameters: [{name: kind, in: query, schema: {type: string}}]
      responses: {'204': {description: Done}, default: *error}
  /v1/definitions/{name}/restart:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: restartDefinition
      tags: [Definitions]
      summary: Run the next turns of its actors in new processes.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [name, missing]
                properties: {name: {type: string}, missing: {$ref: '#/components/schemas/Names'}}
        default: *error
  /v1/drafts:
    post:
      operationId: checkDraft
      tags: [Definitions]
      summary: Edit and check the text of an agent or a flow.
      description: 'With `Accept: application/yaml`, answers with the text in which secrets replace their masks.'
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [definition]
              additionalProperties: false
              properties:
                definition: {type: string}
                edits:
                  type: array
                  maxItems: 64
                  items:
                    type: object
                    required: [path]
                    properties:
                      {path: {type: array, minItems: 1, items: {type: [string, integer]}}, value: {}, number: {type: string},
                       remove: {const: true}, move_down: {const: true}}
      responses:
        '200':
          description: OK, also if the draft has an error.
          content:
            application/yaml: {}
            application/json:
              schema:
                type: object
                required: [definition, valid, name, kind, errors, warnings, document, lines, contract, graph, version, read_only]
                properties:
                  definition: {type: string}
                  valid: {type: boolean}
                  name: {type: [string, 'null']}
                  kind: {type: [string, 'null']}
                  errors: {$ref: '#/components/schemas/DraftProblems'}
                  warnings: {$ref: '#/components/schemas/DraftProblems'}
                  document: {description: 'The tree, with each scalar as a string.'}
                  lines: {type: object, additionalProperties: {type: integer}}
                  contract: {anyOf: [{$ref: '#/components/schemas/Agent'}, {type: 'null'}]}
                  graph: {type: [object, 'null']}
                  version: {type: [integer, 'null']}
                  read_only: {$ref: '#/components/schemas/ReadOnly'}
        default: *error
  /v1/drafts/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: openDraft
      tags: [Definitions]
      summary: 'Read an agent or a flow for editing, with masks for its secrets.'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [definition, kind, version, read_only]
                properties:
                  {definition: {type: [string, 'null']}, kind: {type: string}, version: {type: integer},
                   read_only: {$ref: '#/components/schemas/ReadOnly'}}
        default: *error
    put:
      operationId: applyDraft
      tags: [Definitions]
      summary: Apply a draft if the definition still has the stated version.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [definition]
              additionalProperties: false
              properties: {definition: {type: string}, version: {type: [integer, 'null'], minimum: 1}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Definition'}}}}
        default: *error
  /v1/drafts/{name}/run:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: runDraft
      tags: [Runs]
      summary: Start a run of a definition that is not applied.
      description: Also takes the other fields and the headers of `runAgent`.
      requestBody:
        required: true
        content:
          application/json:
            schema: {type: object, required: [definition, input], properties: {definition: {type: string}, input: {}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}, text/event-stream: {}}}
        '202': {description: The run is durable., content: {application/json: {schema: {$ref: '#/components/schemas/Run'}}}}
        default: *error
  /v1/serving:
    get:
      operationId: listDeployments
      tags: [Definitions]
      summary: List the replicas of models and workers.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [deployments]
                properties: {deployments: {type: array, items: {$ref: '#/components/schemas/Deployment'}}}
        default: *error
  /v1/serving/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getDeployment
      tags: [Definitions]
      summary: Explain the placement of a model or worker.
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Deployment'}}}}
        default: *error
  /healthz:
    get:
      operationId: getHealth
      tags: [Inspection]
      summary: Succeeds while the process serves.
      responses: {'200': {description: OK, content: {text/plain: {}}}, default: *error}
  /readyz:
    get:
      operationId: getReadiness
      tags: [Inspection]
      summary: Succeeds if the node takes requests.
      parameters:
      - {name: replicated, in: query, schema: {type: boolean}, description: Also require that all replicas are up and current.}
      - {name: connected, in: query, schema: {type: boolean}, description: 'Also require that it reaches another member, if there is one.'}
      responses: {'200': {description: OK, content: {text/plain: {}}}, default: *error}
  /metrics:
    get:
      operationId: getMetrics
      tags: [Inspection]
      summary: Read the Prometheus metrics.
      responses: {'200': {description: OK, content: {text/plain: {}}}, default: *error}
  /openapi.json:
    get:
      operationId: getOpenAPI
      tags: [Inspection]
      summary: Read this document.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [openapi, info, paths]
                properties: {openapi: {type: string}, info: {type: object}, paths: {type: object}}
        default: *error
  /v1/status:
    get:
      operationId: getStatus
      tags: [Inspection]
      summary: 'Read the state of the mesh, this node and the members.'
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Status'}}}}, default: *error}
  /v1/members:
    get:
      operationId: listMembers
      tags: [Inspection]
      summary: List the members.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [members]
                properties: {members: {type: array, items: {$ref: '#/components/schemas/Member'}}}
        default: *error
  /v1/members/{node}/why:
    parameters: [{$ref: '#/components/parameters/Node'}]
    get:
      operationId: explainMember
      tags: [Inspection]
      summary: Read a member's recent history.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [member, changes]
                properties:
                  member: {$ref: '#/components/schemas/Member'}
                  changes:
                    type: array
                    items:
                      type: object
                      required: [seconds_ago, to, cause, incarnation, boot_epoch, confirmations, local_health, round_trips_ms]
                      properties:
                        {seconds_ago: {type: number}, from: {type: string}, to: {type: string}, cause: {type: string},
                         incarnation: {type: integer}, boot_epoch: {type: integer}, accuser: {type: string},
                         confirmations: {$ref: '#/components/schemas/Names'}, local_health: {type: integer},
                         round_trips_ms: {type: array, items: {type: number}}}
        default: *error
  /v1/capabilities:
    get:
      operationId: listCapabilities
      tags: [Inspection]
      summary: List the capabilities of nodes.
      parameters: [{name: node, in: query, schema: {type: string}}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [nodes]
                properties:
                  nodes:
                    type: array
                    items:
                      type: object
                      required: [id, name, state, capabilities]
                      properties:
                        {id: {type: string}, name: {type: string}, state: {type: string},
                         capabilities: {$ref: '#/components/schemas/Labels'}, hardware: {$ref: '#/components/schemas/Hardware'}}
        default: *error
  /v1/partitions:
    get:
      operationId: listPartitions
      tags: [Inspection]
      summary: List the partitions.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [partitions, missing]
                properties:
                  partitions:
                    type: array
                    items:
                      type: object
                      required: [partition, state, replicas, messages, message_bytes, log_bytes]
                      properties:
                        partition: {type: integer}
                        state: {type: string}
                        replicas:
                          type: array
                          items:
                            type: object
                            required: [node, role, lag, silent]
                            properties: {node: {type: string}, role: {type: string}, lag: {type: integer}, silent: {type: boolean}}
                        messages: {type: integer}
                        message_bytes: {type: integer}
                        log_bytes: {type: integer}
                  missing: {$ref: '#/components/schemas/Names'}
        default: *error
  /v1/partitions/verify:
    get:
      operationId: verifyPartitions
      tags: [Inspection]
      summary: Compare the digests of replicas.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [partitions, missing]
                properties:
                  partitions:
                    type: array
                    items:
                      type: object
                      required: [partition, state, replicas]
                      properties:
                        partition: {type: integer}
                        state: {type: string}
                        replicas:
                          type: array
                          items:
                            type: object
                            required: [node, applied, digest]
                            properties: {node: {type: string}, applied: {type: integer}, digest: {type: string}}
                  missing: {$ref: '#/components/schemas/Names'}
        default: *error
  /v1/doctor/bundle:
    get:
      operationId: collectBundle
      tags: [Inspection]
      summary: 'Collect what a bug report needs of this node, without secrets or prompts.'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [version, settings, doctor, status, log]
                properties:
                  version: {type: string}
                  commit: {type: string}
                  kernel: {type: string}
                  settings: {type: object}
                  crash: {type: object}
                  doctor: {type: object}
                  status: {type: object}
                  log: {type: array, items: {type: string}}
        default: *error
  /v1/doctor:
    get:
      operationId: diagnose
      tags: [Inspection]
      summary: 'Check the node, its machine and its peers.'
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [node, running, findings]
                properties:
                  node: {type: string}
                  running: {type: boolean}
                  findings:
                    type: array
                    items:
                      type: object
                      required: [severity, check, place, what, mend]
                      properties:
                        {severity: {enum: [problem, warning, fine]}, check: {type: string}, place: {type: string}, what: {type: string},
                         mend: {type: string}}
        default: *error
  /v1/logs:
    get:
      operationId: getLogs
      tags: [Inspection]
      summary: Read a member's recent log lines.
      parameters:
        - {name: node, in: query, schema: {type: string}}
        - {name: after, in: query, schema: {type: string}}
        - {name: age_ms, in: query, schema: {type: integer, minimum: 0}}
        - {name: level, in: query, schema: {enum: [trace, debug, info, notice, warning, error, critical]}}
        - {name: lines, in: query, schema: {type: integer, minimum: 0, maximum: 4096}}
        - {name: actor, in: query, schema: {type: string}}
        - {name: run, in: query, schema: {type: string, minLength: 8}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [node, logs, next]
                properties:
                  {node: {type: object, required: [id, name], properties: {id: {type: string}, name: {type: string}}},
                   logs: {type: array, items: {$ref: '#/components/schemas/Event'}}, gap: {$ref: '#/components/schemas/Gap'},
                   next: {type: string}}
        default: *error
  /v1/events:
    get:
      operationId: getEvents
      tags: [Inspection]
      summary: 'Stream events, or list them with `Accept: application/json`.'
      parameters:
        - name: type
          in: query
          schema: {type: string}
          description: 'Any of membership, definitions, user and logs, separated by commas.'
        - {name: after, in: query, schema: {type: string}}
        - {name: limit, in: query, schema: {type: integer, minimum: 0, maximum: 4096}}
        - {$ref: '#/components/parameters/LastEventID'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [events, next]
                properties:
                  {events: {type: array, items: {$ref: '#/components/schemas/Event'}}, gap: {$ref: '#/components/schemas/Gap'},
                   next: {type: string}}
            text/event-stream: {}
        default: *error
    post:
      operationId: raiseEvent
      tags: [Inspection]
      summary: Broadcast an event.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              properties: {name: {type: string}, payload: {type: [string, 'null']}, payload_base64: {type: [string, 'null']}}
      responses:
        '202':
          description: Accepted
          content: {application/json: {schema: {type: object, required: [name], properties: {name: {type: string}}}}}
        default: *error
  /v1/init:
    post:
      operationId: bootstrap
      tags: [Administration]
      summary: Bootstrap the mesh.
      parameters: [{name: force, in: query, schema: {type: boolean}}]
      responses:
        '200':
          description: OK
          content: {application/json: {schema: {type: object, required: [state], properties: {state: {type: string}}}}}
        default: *error
  /v1/settings:
    get:
      operationId: getSettings
      tags: [Administration]
      summary: Read the settings.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Settings'}}}}, default: *error}
    post:
      operationId: changeSettings
      tags: [Administration]
      summary: Change settings.
      parameters:
        - {name: replicas, in: query, schema: {type: integer, minimum: 1}}
        - {name: replace_after_ms, in: query, schema: {type: integer, minimum: 1}}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Settings'}}}}, default: *error}
  /v1/members/{node}/drain:
    parameters: [{$ref: '#/components/parameters/Node'}]
    get:
      operationId: getDrain
      tags: [Administration]
      summary: Show the progress of a drain.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Drain'}}}}, default: *error}
    post:
      operationId: startDrain
      tags: [Administration]
      summary: Move all work off a member.
      parameters: [{name: reason, in: query, schema: {type: string}}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Drain'}}}}, default: *error}
    delete:
      operationId: cancelDrain
      tags: [Administration]
      summary: Cancel a drain.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Drain'}}}}, default: *error}
  /v1/leave:
    post:
      operationId: leave
      tags: [Administration]
      summary: 'Hand over the work, leave the mesh and exit.'
      parameters:
        - {name: force, in: query, schema: {type: boolean}}
        - {name: timeout_ms, in: query, schema: {type: integer, minimum: 1, maximum: 3600000}}
      responses:
        '202':
          description: Accepted
          content: {application/json: {schema: {type: object, required: [state], properties: {state: {type: string}}}}}
        default: *error
  /v1/members/{node}/evict:
    parameters: [{$ref: '#/components/parameters/Node'}]
    post:
      operationId: evict
      tags: [Administration]
      summary: Remove a dead member for good.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Recovery'}}}}, default: *error}
  /v1/recover:
    post:
      operationId: recover
      tags: [Administration]
      summary: Preview or perform a recovery from a lost quorum.
      parameters: [{name: accept_loss, in: query, schema: {type: boolean}}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Recovery'}}}}, default: *error}
  /v1/backup:
    post:
      operationId: backUp
      tags: [Administration]
      summary: Stream a backup.
      description: 'The mesh records it as its last backup once all of it is sent, unless the request has `Prefer: no-record`.'
      responses: {'200': {description: OK, content: {application/octet-stream: {}}}, default: *error}
  /v1/backup/record:
    post:
      operationId: recordBackup
      tags: [Administration]
      summary: Record that a backup is stored.
      parameters:
        - {name: mesh, in: query, required: true, schema: {type: string}}
        - {name: taken_at_ms, in: query, required: true, schema: {type: integer}}
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object, required: [recorded], properties: {recorded: {type: boolean}}}}}}, default: *error}
  /v1/resume:
    post:
      operationId: resumeMesh
      tags: [Administration]
      summary: 'End the pause of a restored mesh. Without force, 409 while a definition needs an unreadable secret.'
      parameters: [{name: force, in: query, schema: {type: boolean}}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object, required: [resumed], properties: {resumed: {type: boolean}}}}}}, default: *error}
  /v1/keys:
    get:
      operationId: listMeshKeys
      tags: [Administration]
      summary: List the ids of the mesh's encryption keys.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Keys'}}}}, default: *error}
    post:
      operationId: installMeshKey
      tags: [Administration]
      summary: Install a new encryption key.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Keys'}}}}, default: *error}
  /v1/keys/{key}/use:
    parameters: [{$ref: '#/components/parameters/Key'}]
    post:
      operationId: useMeshKey
      tags: [Administration]
      summary: Make a key primary.
      parameters: [{name: force, in: query, schema: {type: boolean}}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Keys'}}}}, default: *error}
  /v1/keys/{key}:
    parameters: [{$ref: '#/components/parameters/Key'}]
    delete:
      operationId: removeMeshKey
      tags: [Administration]
      summary: Remove a key.
      parameters: [{name: force, in: query, schema: {type: boolean}}]
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Keys'}}}}, default: *error}
  /v1/whoami:
    get:
      operationId: whoami
      tags: [Access]
      summary: Read the caller's identity and limits.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [id, role, agents, expires, requests_per_minute, tokens_per_day, tokens_used_today]
                properties:
                  {id: {type: [string, 'null']}, role: {$ref: '#/components/schemas/Role'}, agents: {type: [array, 'null'], items: {type: string}},
                   expires: {type: [string, 'null'], format: date-time}, requests_per_minute: {type: [integer, 'null']},
                   tokens_per_day: {type: [integer, 'null']}, tokens_used_today: {type: [integer, 'null']},
                   namespace: {type: string}, mesh_requests_per_minute: {type: integer}, user_tokens_per_day: {type: integer},
                   paths: {type: array, items: {type: string}},
                   namespaces: {type: array, items: {type: string}, description: 'Those of a JWT, if it grants several.'},
                   added_roles: {type: array, description: Where a JWT also observes or approves. A null namespace is the whole mesh.,
                     items: {type: object, required: [role, namespace],
                       properties: {role: {$ref: '#/components/schemas/Role'}, namespace: {type: [string, 'null']}}}}}
        default: *error
  /v1/apikeys:
    get:
      operationId: listAPIKeys
      tags: [Access]
      summary: List the API keys, without their secrets.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [keys], properties: {keys: {type: array, items: {$ref: '#/components/schemas/APIKey'}}}}
        default: *error
    post:
      operationId: createAPIKey
      tags: [Access]
      summary: Create an API key. Only this response has its secret.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [name]
              anyOf: [{required: [role]}, {required: [replace], properties: {replace: {const: true}}}]
              additionalProperties: false
              properties:
                name: {type: string, pattern: '^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$'}
                role: {$ref: '#/components/schemas/Role'}
                agents: {type: [array, 'null'], minItems: 1, maxItems: 32, items: {type: string, pattern: '^[A-Za-z0-9*][A-Za-z0-9_.*-]{0,62}$'}}
                paths: {type: [array, 'null'], minItems: 1, maxItems: 32, items: {type: string}, description: 'The only actors of an invoker or a worker, with * for a whole segment.'}
                requests_per_minute: {type: [integer, 'null'], minimum: 1}
                tokens_per_day: {type: [integer, 'null'], minimum: 1}
                user_tokens_per_day: {type: [integer, 'null'], minimum: 1}
                mesh_requests_per_minute: {type: [integer, 'null'], minimum: 1}
                namespace: {type: [string, 'null']}
                expires_in_seconds: {type: [integer, 'null'], minimum: 1, maximum: 3162240000}
                replace: {type: [boolean, 'null'], description: Gives the key of this name a new secret. It keeps each setting that is absent or null.}
      responses: {'201': {description: Created, content: {application/json: {schema: {$ref: '#/components/schemas/APIKey'}}}}, default: *error}
  /v1/apikeys/{name}:
    parameters: [{name: name, in: path, required: true, schema: {type: string}}]
    patch:
      operationId: updateAPIKey
      tags: [Access]
      summary: Change the limits of an API key, and keep its secret. Null removes a limit.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              minProperties: 1
              additionalProperties: false
              properties:
                requests_per_minute: {type: [integer, 'null'], minimum: 1}
                mesh_requests_per_minute: {type: [integer, 'null'], minimum: 1}
                tokens_per_day: {type: [integer, 'null'], minimum: 1}
                user_tokens_per_day: {type: [integer, 'null'], minimum: 1}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/APIKey'}}}}, default: *error}
    delete:
      operationId: revokeAPIKey
      tags: [Access]
      summary: Revoke an API key.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/APIKey'}}}}, default: *error}
  /v1/tokens:
    post:
      operationId: createBrowserToken
      tags: [Access]
      summary: Create a short-lived token with which a web page takes part in one session, or uses some actors.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              anyOf: [{required: [agent, session]}, {required: [actors, user]}]
              additionalProperties: false
              properties:
                agent: {type: string}
                session: {type: string}
                actors:
                  type: array
                  minItems: 1
                  maxItems: 32
                  description: In place of agent and session. Each is a pattern with * for a whole segment, or exactly one path.
                  items: {anyOf: [{type: string}, {type: object, required: [path], additionalProperties: false, properties: {path: {type: string}}}]}
                claims: {type: [object, 'null'], description: 'With actors: up to 2 KiB that an actor gets with each message.'}
                requests_per_minute: {type: [integer, 'null'], minimum: 1, maximum: 100000000, description: 'With actors: for the user, on each node. The default is 600.'}
                user: {type: [string, 'null'], minLength: 1, maxLength: 256}
                expires_in: {type: [integer, 'null'], minimum: 1, maximum: 86400, description: Seconds. The default is 3600.}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [token, expires], properties: {token: {type: string}, expires: {type: string, format: date-time}}}
        default: *error
  /v1/secrets:
    get:
      operationId: listSecrets
      tags: [Access]
      summary: List the stored secrets, without their values.
      parameters: [{name: namespace, in: query, schema: {type: string}}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, required: [secrets], properties: {secrets: {type: array, items: {$ref: '#/components/schemas/Secret'}}}}
        default: *error
  /v1/secrets/{name}:
    parameters: [{name: name, in: path, required: true, schema: {type: string}}, {name: namespace, in: query, schema: {type: string}}]
    put:
      operationId: setSecret
      tags: [Access]
      summary: Store a secret, or replace its value and its hosts.
      requestBody:
        required: true
        content:
          application/json:
            schema:
              type: object
              required: [value, hosts]
              additionalProperties: false
              properties:
                value: {type: string, minLength: 8, maxLength: 8192, writeOnly: true}
                hosts: {type: [array, 'null'], maxItems: 32, items: {type: string}, description: Null keeps the present hosts.}
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Secret'}}}}, default: *error}
    delete:
      operationId: deleteSecret
      tags: [Access]
      summary: Delete a secret.
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/Secret'}}}}, default: *error}
  /v1/routes:
    get:
      operationId: listRoutes
      tags: [Access]
      summary: List the routes with the roles that may use them.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [routes]
                properties:
                  routes:
                    type: array
                    items:
                      type: object
                      required: [method, path, roles]
                      properties: {method: {type: string}, path: {type: string}, namespaces: {type: boolean}, audited: {type: boolean}, browsers: {type: boolean}, actor_tokens: {type: boolean}, roles: {type: [array, 'null'], items: {$ref: '#/components/schemas/Role'}}}
        default: *error
  /.well-known/oauth-protected-resource:
    get:
      operationId: getResourceMetadata
      tags: [Access]
      summary: Name the issuer of JWTs for this node (RFC 9728).
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/ResourceMetadata'}}}}, default: *error}
  /.well-known/oauth-protected-resource/mcp:
    get:
      operationId: getMCPResourceMetadata
      tags: [Access]
      summary: Name the issuer of JWTs for the MCP server (RFC 9728).
      responses: {'200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/ResourceMetadata'}}}}, default: *error}
  /v1/agents/{name}/graph:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getGraph
      tags: [Runs]
      summary: Read a flow's graph.
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [nodes, edges]
                properties:
                  nodes:
                    type: array
                    items: {type: object, required: [label, step], properties: {label: {type: string}, step: {type: [object, 'null']}}}
                  edges:
                    type: array
                    items:
                      type: object
                      required: [from, to, label]
                      properties: {from: {type: integer}, to: {type: integer}, label: {type: string}}
        default: *error
  /ui:
    get:
      operationId: getDashboard
      tags: [Dashboard]
      summary: Open the dashboard.
      responses: {'200': {description: OK, content: {text/html: {}}}, default: *error}
  /ui/callback:
    get:
      operationId: getDashboardCallback
      tags: [Dashboard]
      summary: Return to the dashboard from the identity provider.
      responses: {'200': {description: OK, content: {text/html: {}}}, default: *error}
  /v1/login:
    get:
      operationId: getLogin
      tags: [Dashboard]
      summary: Name the identity provider at which people sign in, if there is one.
      responses:
        '200': {description: OK, content: {application/json: {schema: {type: object, required: [issuer], properties: {issuer: {type: [string, 'null']}}}}}}
        default: *error
  /v1/login/start:
    post:
      operationId: startLogin
      tags: [Dashboard]
      summary: Begin a sign-in. The caller keeps `state` and `verifier`, and opens `url`.
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, properties: {switch_account: {type: boolean}}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [url, state, verifier]
                properties: {url: {type: string}, state: {type: string}, verifier: {type: string}}
        default: *error
  /v1/login/token:
    post:
      operationId: getLoginToken
      tags: [Dashboard]
      summary: Exchange the verifier, with a code or a refresh token, for a token of this API. Later steps repeat the answer's `method`.
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, properties: {code: {type: string}, verifier: {type: string}, refresh_token: {type: string}, method: {type: string, enum: [basic, post, unencoded]}}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                description: If the provider renews without an ID token, there is no `token`, and the earlier one holds until it expires.
                required: [method]
                properties: {token: {type: string}, expires_in: {type: integer}, namespaces: {type: array, items: {type: string}}, name: {type: string}, id_token: {type: string}, refresh_token: {type: string}, method: {type: string, enum: [basic, post, unencoded]}}
        default: *error
  /v1/login/end:
    post:
      operationId: endLogin
      tags: [Dashboard]
      summary: Revoke a refresh token, and name the provider's page for signing out.
      requestBody:
        required: true
        content: {application/json: {schema: {type: object, properties: {id_token: {type: string}, refresh_token: {type: string}, method: {type: string, enum: [basic, post, unencoded]}}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [url]
                properties: {url: {type: [string, 'null']}}
        default: *error
  /ui/{file}:
    parameters: [{$ref: '#/components/parameters/File'}]
    get:
      operationId: getDashboardFile
      tags: [Dashboard]
      summary: Read one of its files.
      responses: {'200': {description: OK, content: {text/html: {}, text/css: {}, text/javascript: {}, image/svg+xml: {}, application/yaml: {}}}, default: *error}
  /a2a/{name}:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: callA2A
      tags: [A2A]
      summary: Call a method over JSON-RPC.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/RPCRequest'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/RPCResponse'}}, text/event-stream: {}}}
        default: *rpc
  /a2a/{name}/.well-known/agent-card.json:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getAgentCard
      tags: [A2A]
      summary: Read the agent's card.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/A2ACard'}}}}
        '304': {description: Not modified}
        default: *a2a
  /a2a/{name}/extendedAgentCard:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getExtendedAgentCard
      tags: [A2A]
      summary: Read the card with credentials.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/A2ACard'}}}}
        default: *a2a
  /a2a/{name}/message:send:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: sendA2AMessage
      tags: [A2A]
      summary: Start or continue a task.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/A2ASend'}}}}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema: {type: object, properties: {task: {$ref: '#/components/schemas/A2ATask'}, message: {$ref: '#/components/schemas/A2AMessage'}}}
        default: *a2a
  /a2a/{name}/message:stream:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: streamA2AMessage
      tags: [A2A]
      summary: 'Start or continue a task, and stream it.'
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/A2ASend'}}}}
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *a2a}
  /a2a/{name}/tasks:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: listTasks
      tags: [A2A]
      summary: List tasks.
      parameters:
        - {name: contextId, in: query, schema: {type: string}}
        - {name: status, in: query, schema: {type: string}}
        - {name: statusTimestampAfter, in: query, schema: {type: string}}
        - {name: includeArtifacts, in: query, schema: {type: boolean}}
        - {name: pageSize, in: query, schema: {type: integer, minimum: 1, maximum: 100}}
        - {name: pageToken, in: query, schema: {type: string}}
        - {name: historyLength, in: query, schema: {type: integer, minimum: 0}}
        - {$ref: '#/components/parameters/A2AVersion'}
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [tasks, nextPageToken, pageSize, totalSize]
                properties:
                  {tasks: {type: array, items: {$ref: '#/components/schemas/A2ATask'}}, nextPageToken: {type: string},
                   pageSize: {type: integer}, totalSize: {type: integer}}
        default: *a2a
  /a2a/{name}/tasks/{id}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    get:
      operationId: getTask
      tags: [A2A]
      summary: Read a task.
      parameters: [{name: historyLength, in: query, schema: {type: integer, minimum: 0}}, {$ref: '#/components/parameters/A2AVersion'}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/A2ATask'}}}}
        default: *a2a
  /a2a/{name}/tasks/{id}:cancel:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    post:
      operationId: cancelTask
      tags: [A2A]
      summary: Cancel a task.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/A2ATask'}}}}
        default: *a2a
  /a2a/{name}/tasks/{id}:subscribe:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    get:
      operationId: subscribeToTask
      tags: [A2A]
      summary: Stream a task.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *a2a}
    post:
      operationId: resubscribeToTask
      tags: [A2A]
      summary: The same as GET.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *a2a}
  /a2a/{name}/tasks/{id}/pushNotificationConfigs:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    post:
      operationId: createPushConfig
      tags: [A2A]
      summary: Have a task's changes posted to a URL.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/A2APush'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/A2APush'}}}}
        default: *a2a
    get:
      operationId: listPushConfigs
      tags: [A2A]
      summary: List push notification configs.
      parameters:
        [{name: pageSize, in: query, schema: {type: integer}}, {name: pageToken, in: query, schema: {type: string}},
         {$ref: '#/components/parameters/A2AVersion'}]
      responses:
        '200':
          description: OK
          content:
            application/json:
              schema:
                type: object
                required: [configs]
                properties: {configs: {type: array, items: {$ref: '#/components/schemas/A2APush'}}, nextPageToken: {type: string}}
        default: *a2a
  /a2a/{name}/tasks/{id}/pushNotificationConfigs/{config}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}, {$ref: '#/components/parameters/Config'}]
    get:
      operationId: getPushConfig
      tags: [A2A]
      summary: Read one.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/A2APush'}}}}
        default: *a2a
    delete:
      operationId: deletePushConfig
      tags: [A2A]
      summary: Delete one.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
  /a2a/{name}/v1/card:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: getCard03
      tags: [A2A]
      summary: Read the card with credentials in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
  /a2a/{name}/v1/message:send:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: sendA2AMessage03
      tags: [A2A]
      summary: Start or continue a task in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      requestBody: {required: true, content: {application/json: {schema: {type: object}}}}
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
  /a2a/{name}/v1/message:stream:
    parameters: [{$ref: '#/components/parameters/Name'}]
    post:
      operationId: streamA2AMessage03
      tags: [A2A]
      summary: Send a message and stream its task in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      requestBody: {required: true, content: {application/json: {schema: {type: object}}}}
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *a2a}
  /a2a/{name}/v1/tasks:
    parameters: [{$ref: '#/components/parameters/Name'}]
    get:
      operationId: listTasks03
      tags: [A2A]
      summary: List the latest tasks in A2A 0.3, which has no further pages.
      parameters:
        - {name: contextId, in: query, schema: {type: string}}
        - {name: status, in: query, schema: {type: string}}
        - {name: statusTimestampAfter, in: query, schema: {type: string}}
        - {name: includeArtifacts, in: query, schema: {type: boolean}}
        - {name: pageSize, in: query, schema: {type: integer, minimum: 1, maximum: 100}}
        - {name: historyLength, in: query, schema: {type: integer, minimum: 0}}
        - {$ref: '#/components/parameters/A2AVersion'}
      responses: {'200': {description: OK, content: {application/json: {schema: {type: array, items: {type: object}}}}}, default: *a2a}
  /a2a/{name}/v1/tasks/{id}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    get:
      operationId: getTask03
      tags: [A2A]
      summary: Read a task in A2A 0.3.
      parameters: [{name: historyLength, in: query, schema: {type: integer}}, {$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
  /a2a/{name}/v1/tasks/{id}:cancel:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    post:
      operationId: cancelTask03
      tags: [A2A]
      summary: Cancel a task in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
  /a2a/{name}/v1/tasks/{id}:subscribe:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    get:
      operationId: subscribeToTask03
      tags: [A2A]
      summary: Stream a task in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *a2a}
    post:
      operationId: resubscribeToTask03
      tags: [A2A]
      summary: The same as GET in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *a2a}
  /a2a/{name}/v1/tasks/{id}/pushNotificationConfigs:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}]
    post:
      operationId: createPushConfig03
      tags: [A2A]
      summary: Add a push notification config in A2A 0.3.
      parameters: [{name: configId, in: query, schema: {type: string}}, {$ref: '#/components/parameters/A2AVersion'}]
      requestBody: {required: true, content: {application/json: {schema: {type: object}}}}
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
    get:
      operationId: listPushConfigs03
      tags: [A2A]
      summary: List push notification configs in A2A 0.3.
      parameters: [{name: pageSize, in: query, schema: {type: integer}}, {name: pageToken, in: query, schema: {type: string}}, {$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
  /a2a/{name}/v1/tasks/{id}/pushNotificationConfigs/{config}:
    parameters: [{$ref: '#/components/parameters/Name'}, {$ref: '#/components/parameters/Id'}, {$ref: '#/components/parameters/Config'}]
    get:
      operationId: getPushConfig03
      tags: [A2A]
      summary: Read one in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
    delete:
      operationId: deletePushConfig03
      tags: [A2A]
      summary: Delete one in A2A 0.3.
      parameters: [{$ref: '#/components/parameters/A2AVersion'}]
      responses: {'200': {description: OK, content: {application/json: {schema: {type: object}}}}, default: *a2a}
  /mcp:
    post:
      operationId: callMCP
      tags: [MCP]
      summary: Send a JSON-RPC message.
      parameters:
        - {name: Mcp-Session-Id, in: header, schema: {type: string}, description: From the response to `initialize`.}
        - {name: MCP-Protocol-Version, in: header, schema: {type: string}, description: Such as 2025-11-25 or 2026-07-28.}
      requestBody: {required: true, content: {application/json: {schema: {$ref: '#/components/schemas/RPCRequest'}}}}
      responses:
        '200': {description: OK, content: {application/json: {schema: {$ref: '#/components/schemas/RPCResponse'}}, text/event-stream: {}}}
        '202': {description: A notification or response was accepted.}
        default: *rpc
    get:
      operationId: resumeMCP
      tags: [MCP]
      summary: Resume a stream; 405 without Last-Event-ID.
      parameters:
        - {name: Mcp-Session-Id, in: header, schema: {type: string}, description: From the response to `initialize`.}
        - {name: MCP-Protocol-Version, in: header, schema: {type: string}, description: Such as 2025-11-25 or 2026-07-28.}
        - {$ref: '#/components/parameters/LastEventID'}
      responses: {'200': {description: OK, content: {text/event-stream: {}}}, default: *rpc}

components:
  securitySchemes:
    bearer: {type: http, scheme: bearer, description: 'The node''s token, an API key or a JWT. The Unix socket needs none.'}
  responses:
    Error:
      description: A failure. 429 and 503 have Retry-After.
      content: {application/json: {schema: {$ref: '#/components/schemas/Error'}}}
    OpenAIError:
      description: 'A failure, as OpenAI reports it.'
      content: {application/json: {schema: {$ref: '#/components/schemas/OpenAIError'}}}
    AnthropicError:
      description: 'A failure, as Anthropic reports it.'
      content:
        application/json:
          schema: {type: object, required: [type, error], properties: {type: {const: error}, error: {type: object, required: [type, message]}}}
    A2AError:
      description: 'A failure, as A2A reports it.'
      content: {application/json: {schema: {$ref: '#/components/schemas/A2AError'}}}
    RPCError: {description: A JSON-RPC error., content: {application/json: {schema: {$ref: '#/components/schemas/RPCResponse'}}}}
  headers:
    KeyPrefix:
      schema: {type: string, maxLength: 80}
      description: >-
        A client that makes its own random Idempotency-Key for a run of this agent puts this text before it. This node then leads the run,
        which halves its network round trips. Keep the latest value for each agent, from reading the agent or from a start with a key, and use
        none after such a response without one. A repeated request keeps its whole key, and a key that a user chose gets no prefix.
    SessionKeyPrefix:
      schema: {type: string, maxLength: 80}
      description: >-
        For a run in a session, such a client instead begins its key with this text, the percent-encoded name of the session and a slash,
        if the whole key then fits into 128 characters. The session's leader then leads the run. The rules of Meshnode-Key-Prefix apply.
  parameters:
    ActorMethod:
      name: method
      in: query
      schema: {type: string}
      description: 'The method of a typed actor. The body has its arguments by name, and a refusal is 422 with its own code.'
    Encoding: {name: encoding, in: query, schema: {type: string}, description: 'The encoding of text without a byte order mark, such as gbk. The default is UTF-8.'}
    Steps: {name: steps, in: query, schema: {type: integer, minimum: 0}, description: 'Keep this many steps of each kind, name and state.'}
    Follow: {name: follow, in: query, schema: {type: boolean}, description: Follow a run that has continued as a new one.}
    Owner:
      name: owner
      in: query
      schema: {type: string}
      description: For admins and observers, the caller whose runs, sessions or memory are meant.
    WorkspacePath: {name: path, in: query, schema: {type: string}, description: A directory or a file. The default is the whole workspace.}
    DiffIgnored: {name: ignored, in: query, schema: {type: boolean}, description: Includes the files that git ignores.}
    DiffBrief: {name: brief, in: query, schema: {type: boolean}, description: 'For display: a binary file, or one of more than 1 MiB, is only named.'}
    WorkspaceChanged: {name: changed, in: query, schema: {type: boolean}, description: 'Only the files and links that the diff has, with their `change`.'}
    WorkspaceFrom: {name: from, in: query, schema: {type: string}, description: The `next` of the previous page.}
    WorkspaceStep: {name: step, in: query, schema: {type: string}, description: 'The key of a step that has ended, for the files after it.'}
    FilesStep: {name: step, in: query, schema: {type: string}, description: "With `run`, the key of a step: the own files are the run's workspace after it."}
    RunAgent: {name: agent, in: query, schema: {type: string}}
    RunSession: {name: session, in: query, schema: {type: string}}
    RunStatus: {name: status, in: query, schema: {$ref: '#/components/schemas/RunStatus'}}
    RunParent: {name: parent, in: query, description: 'The id of a run, or none for top-level runs.', schema: {type: string}}
    RunActor: {name: actor, in: query, description: The path of the actor that has started the run., schema: {type: string}}
    RunNamespace: {name: namespace, in: query, schema: {type: string}}
    RunStalled: {name: stalled, in: query, schema: {type: boolean}}
    RunTrial: {name: trial, in: query, schema: {type: boolean}, description: Whether it belongs to an evaluation or a draft.}
    RunLabel: {name: label, in: query, schema: {$ref: '#/components/schemas/Names'}, description: 'NAME=VALUE; a run must have all.'}
    RunVersion: {name: version, in: query, schema: {type: string}}
    RunUser: {name: user, in: query, schema: {type: string}}
    RunSince: {name: since, in: query, schema: {type: string}, description: 'The earliest start, as a date or in RFC 3339.'}
    RunUntil: {name: until, in: query, schema: {type: string}, description: 'The first start that does not match, as a date or in RFC 3339.'}
    RunWords: {name: q, in: query, schema: {type: string}, description: 'Words of the input, output or error.'}
    IdempotencyKey:
      name: Idempotency-Key
      in: header
      schema: {type: string, pattern: '^[ -~]{1,128}$'}
      description: >-
        Requests with the same key take effect once. In a call or a send to an actor, a key of the form
        `~CLIENT.SLOT.NUMBER` replaces the keys of that slot with lower numbers, which then get 409.
    Delivery:
      name: Meshnode-Delivery
      in: header
      schema: {enum: [durable, ephemeral]}
      description: 'An ephemeral request is not stored, and executes at most once.'
    Exact: {name: Meshnode-Exact, in: header, schema: {type: boolean}, description: The run in the answer has `exact`. It is for SDKs.}
    Traceparent: {name: traceparent, in: header, schema: {type: string}, description: W3C trace context. An invalid value is ignored.}
    LastEventID: {name: Last-Event-ID, in: header, schema: {type: string}, description: The stream continues after this event.}
    ProviderName: {name: Meshnode-Provider-Name, in: header, schema: {type: string}, description: The provider of `Meshnode-Provider-Key`.}
    ProviderKey: {name: Meshnode-Provider-Key, in: header, schema: {type: string}, description: The caller's own key for a model provider.}
    Priority: {name: Meshnode-Priority, in: header, schema: {enum: [high, normal, low]}, description: The default is normal.}
    ModelPriority:
      name: Meshnode-Priority
      in: header
      schema: {anyOf: [{type: integer, minimum: -1000, maximum: 1000}, {enum: [high, normal, low]}]}
      description: 'In the queue of a served model, a higher priority goes first. The words stand for 10, 0 and -10.'
    Sender:
      name: Meshnode-Sender
      in: header
      schema: {type: string, pattern: '^[ -.0-~][ -~]{0,127}$'}
      description: 'Order is kept per sender, path and priority. Only an actor has a sender that begins with a slash.'
    Deadline:
      name: Meshnode-Deadline-Ms
      in: header
      schema: {type: integer, minimum: 1}
      description: The message expires unless its turn starts within this time.
    Age:
      name: Meshnode-Age-Ms
      in: header
      schema: {type: integer, minimum: 1, maximum: 3600000}
      description: 'In a repeated write, the time since its first try.'
    Rest: {name: path, in: path, required: true, schema: {type: string}, description: 'The rest of the URL, which may contain slashes.'}
    Name: {name: name, in: path, required: true, schema: {type: string}}
    Base: {name: base, in: path, required: true, schema: {type: string}}
    Session: {name: session, in: path, required: true, schema: {type: string}}
    Id: {name: id, in: path, required: true, schema: {type: string}}
    Type: {name: type, in: path, required: true, schema: {type: string}}
    Node: {name: node, in: path, required: true, schema: {type: string}}
    Key: {name: key, in: path, required: true, schema: {type: string}}
    File: {name: file, in: path, required: true, schema: {type: string}}
    A2AVersion: {name: A2A-Version, in: query, schema: {type: string}, description: '1.0 or 0.3. It may also be a header.'}
    Config: {name: config, in: path, required: true, schema: {type: string}}
  schemas:
    Error:
      description: '`code` is stable. `accepted` says whether the request has taken effect.'
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [code, message, hint, accepted]
          properties:
            {code: {type: string}, message: {type: string}, hint: {type: string}, accepted: {enum: ['yes', 'no', unknown]},
             details: {type: object, description: What an actor's handler has said about its error.}}
    OpenAIError:
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [message, type, param, code]
          properties: {message: {type: string}, type: {type: string}, param: {type: [string, 'null']}, code: {type: [string, 'null']}}
    Labels: {type: object, additionalProperties: {type: string}}
    Names: {type: array, items: {type: string}}
    Usage:
      type: object
      required: [tokens_in, tokens_out, cost]
      properties:
        {tokens_in: {type: integer}, tokens_out: {type: integer}, cost: {type: number}, tokens_cached: {type: integer},
         tokens_cache_write: {type: integer}, tokens_reasoning: {type: integer}}
    RunError:
      type: object
      required: [code, message]
      properties: {code: {type: string}, message: {type: string}, hint: {type: string}, details: {}}
    RunStatus: {enum: [pending, running, input_required, completed, failed, canceled]}
    Question:
      type: object
      required: [id, prompt, schema, run, agent, step, deadline]
      properties:
        {id: {type: string}, prompt: {type: string}, schema: {}, run: {type: string}, agent: {type: string}, step: {type: string},
         deadline: {type: [string, 'null'], format: date-time}, approvers: {type: array, items: {type: string}},
         exclude_owner: {type: boolean}, end_user: {type: boolean, description: A browser's token may answer it.}}
    Step:
      type: object
      required: [key, kind, name, node, started, ended, usage, child, error]
      properties:
        key: {type: string}
        kind: {type: string}
        name: {type: [string, 'null']}
        node: {type: string}
        started: {type: string, format: date-time}
        ended: {type: [string, 'null'], format: date-time}
        usage: {$ref: '#/components/schemas/Usage'}
        child: {type: [string, 'null'], description: The id of the run that is this step.}
        error: {anyOf: [{$ref: '#/components/schemas/RunError'}, {type: 'null'}]}
        arguments: {}
        call: {$ref: '#/components/schemas/StepCall'}
        copied: {type: boolean, description: 'A retry took it from the earlier run, without executing it.'}
        truncated: {type: boolean, description: A model's answer ended at its token limit.}
        unpriced: {type: boolean, description: The cost leaves out tokens whose price is unknown.}
        warnings: {type: array, items: {type: string}, description: What a model's request had to leave out.}
        question: {$ref: '#/components/schemas/Question'}
        answer:
          type: object
          required: [input, by, comment]
          properties: {input: {}, by: {type: [string, 'null']}, comment: {type: [string, 'null']}, credential: {type: string}}
        writes: {type: array, items: {$ref: '#/components/schemas/NetworkWrite'}}
        network:
          type: object
          description: The other requests of the step's sandbox, once the step has ended.
          required: [reads, refusals]
          properties:
            reads: {type: object, additionalProperties: {type: integer}, description: The number of requests by host.}
            refusals: {type: array, items: {type: string}}
    NetworkWrite:
      type: object
      description: A request of a sandbox that may have changed something on a server. It is recorded before it is sent.
      required: [method, url, outcome]
      properties:
        method: {type: string}
        url: {type: string}
        branches: {type: array, items: {type: string}, description: 'The branches of a push, each with its new commit.'}
        status: {type: integer, description: The HTTP status of the answer.}
        outcome: {enum: [answered, pending, unknown]}
    StepCall:
      type: object
      description: The tool call of a model that the step serves.
      required: [step, index]
      properties:
        step: {type: string, description: The key of the model's step.}
        index: {type: integer, description: 'The position of the call in that reply, from 0.'}
        part: {type: boolean, description: 'The step is an approval or an inner step, and its outcome is not the result of the call.'}
    StepDetail:
      type: object
      required: [key, kind, name, node, started, ended, usage, child, error, input, output, model, provider, tries, sources, notes, recorded]
      properties:
        key: {type: string}
        kind: {type: string}
        name: {type: [string, 'null']}
        node: {type: string}
        started: {type: string, format: date-time}
        ended: {type: [string, 'null'], format: date-time}
        usage: {$ref: '#/components/schemas/Usage'}
        child: {type: [string, 'null']}
        error: {anyOf: [{$ref: '#/components/schemas/RunError'}, {type: 'null'}]}
        arguments: {}
        copied: {type: boolean}
        truncated: {type: boolean}
        unpriced: {type: boolean}
        warnings: {type: array, items: {type: string}}
        question: {$ref: '#/components/schemas/Question'}
        answer: {description: As in the run's step.}
        input: {description: 'Of a model step, the request as it was sent.'}
        output: {}
        request: {description: Of another step that has asked a model.}
        preview: {type: string, description: One line that says what the step does.}
        cursor: {type: string, description: The value of `after` for a page that begins with this step.}
        model: {type: [string, 'null'], description: The model that answered.}
        provider: {type: [string, 'null']}
        tries:
          type: array
          items:
            type: object
            required: [model, provider, step, started, ended, error]
            properties:
              model: {type: [string, 'null']}
              provider: {type: [string, 'null']}
              step: {type: [string, 'null']}
              started: {type: string, format: date-time}
              ended: {type: [string, 'null'], format: date-time}
              error: {anyOf: [{$ref: '#/components/schemas/RunError'}, {type: 'null'}]}
        sources: {type: array, items: {$ref: '#/components/schemas/RunSource'}}
        notes: {type: array, items: {type: string}, description: Why something is missing or changed.}
        recorded: {type: boolean, description: False if the agent has turned recording off.}
        redacted: {type: boolean, description: Guardrails have changed or withheld a value.}
    Run:
      type: object
      required:
        [id, agent, session, status, input, output, error, usage, attempts, parent, question, questions, steps, created, ended, waiting_for]
      properties:
        {id: {type: string}, agent: {type: string}, session: {type: [string, 'null']}, status: {$ref: '#/components/schemas/RunStatus'},
         input: {}, output: {}, error: {anyOf: [{$ref: '#/components/schemas/RunError'}, {type: 'null'}]},
         usage: {$ref: '#/components/schemas/Usage'}, attempts: {type: integer}, parent: {type: [string, 'null']},
         question: {anyOf: [{$ref: '#/components/schemas/Question'}, {type: 'null'}]},
         questions: {type: array, items: {$ref: '#/components/schemas/Question'}},
         steps: {type: array, items: {$ref: '#/components/schemas/Step'}}, created: {type: string, format: date-time},
         ended: {type: [string, 'null'], format: date-time}, waiting_for: {type: [string, 'null']},
         owner: {type: [string, 'null'], description: The API key or token subject that started it.}, trace_id: {type: string},
         version: {type: [string, 'null']}, labels: {$ref: '#/components/schemas/Labels'}, priority: {type: integer},
         user: {type: [string, 'null']}, forked_from: {type: [string, 'null']}, retried_as: {type: string},
         continued_as: {type: string}, continued_from: {type: string}, undoing: {type: boolean}, rows: {type: integer},
         actor: {type: string, description: 'The path of the actor that has started it, or the run that it continues or retries.'},
         joined: {type: string, description: "The run that has taken its message. It ends with that run's status and output, and has no usage."},
         ticket: {type: object, required: [title], properties: {title: {type: string}, url: {type: string}}, description: "Of a ticket's run. A listing may lack it."},
         questions_only: {type: boolean, description: The caller may read no more of the run than its questions.},
         exact: {type: string, description: An SDK's note on what the JSON of the output lacks. Only with `Meshnode-Exact`.},
         withheld: {type: boolean, description: The guardrails of a run above it keep its values from this caller.},
         discards: {type: array, items: {type: string}, description: The completed steps that a retry does not keep. Only in its answer.},
         stalled: {type: [object, 'null'], required: [step, reason], properties: {step: {type: [string, 'null']}, reason: {type: string},
           location: {type: string}, recorded: {type: string}, asked: {type: string}, hint: {type: string},
           unsettled: {type: array, items: {type: string}, description: The keys of the steps that a person must settle.}}},
         warnings: {type: array, items: {type: object, properties: {step: {type: [string, 'null']}, message: {type: string}}}},
         progress: {description: The latest value that its function has reported.},
         children: {type: object, properties: {total: {type: integer}, open: {type: integer}, completed: {type: integer},
           failed: {type: integer}, canceled: {type: integer}}},
         deploy: {type: string, description: PROJECT@VERSION of a deployed agent.},
         latest: {type: string}, unreceived_signals: {type: object, additionalProperties: {type: integer}},
         truncated: {type: boolean, description: The answer ended at the model's token limit.},
         unpriced: {type: boolean, description: The cost leaves out tokens whose price is unknown.},
         sources: {type: array, items: {$ref: '#/components/schemas/RunSource'}},
         wait_reason: {type: string, description: "Only of an open run that cannot go on: `model`, `queue`, `worker`, `delay`, `stalled` or `paused`. A browser's token gets it too."},
         waiting_behind: {type: array, items: {type: string}, description: Some of the runs that hold the session or the places that it waits for.},
         page: {type: object, required: [number, count, after, next], properties: {number: {type: integer}, count: {type: integer},
           after: {type: string, description: The cursor of the run's steps at which this page begins.},
           next: {type: [string, 'null'], description: The cursor at which the next page begins.}}},
         omitted_steps: {type: array, items: {type: object}, description: The counts and usage of the steps that `steps=N` leaves out.},
         files: {type: array, items: {$ref: '#/components/schemas/RunFile'}}}
    RunFilter:
      type: object
      description: The parameters of the query.
      properties:
        {agent: {type: string}, session: {type: string}, status: {$ref: '#/components/schemas/RunStatus'}, stalled: {type: boolean},
         labels: {$ref: '#/components/schemas/Labels'}, version: {type: string}, user: {type: string}, owner: {type: string},
         since: {type: string}, until: {type: string}, q: {type: string}, parent: {type: string}, actor: {type: string}, namespace: {type: string}, dry_run: {type: boolean}}
    RetryPreview:
      type: object
      required: [repeats, repeats_if_changed, complete]
      properties:
        repeats: {type: array, items: {type: string}}
        repeats_if_changed: {type: array, items: {type: string}, description: These repeat only under another name or with other arguments.}
        staying_writes: {type: array, items: {type: string}, description: The steps that are not kept and whose network writes stay in effect.}
        unsettled:
          type: array
          description: The steps that the retry cannot decide, as far as the runs have met them.
          items:
            type: object
            required: [step, name, input, reason, candidates]
            properties:
              step: {type: string}
              name: {type: string}
              input: {description: Null if it is not known or the caller may not read it.}
              reason: {type: string}
              candidates:
                type: array
                description: The first five of the earlier effects that it could be.
                items:
                  type: object
                  required: [step, state]
                  properties: {step: {type: string}, state: {type: string, enum: [completed, unknown]}, input: {}, result: {}}
        interrupted: {type: array, items: {type: string}, description: The `once` steps that were stopped. They get `outcome_unknown` unless they are settled.}
        replayed_failures:
          type: array
          description: The failed steps that the retry only replays, unless they are settled.
          items: {type: object, required: [step, name, error], properties: {step: {type: string}, name: {type: string}, error: {type: string}}}
        failed_once:
          type: array
          description: The `once` steps that have failed with a known outcome. They execute again, unless they are settled.
          items: {type: object, required: [step, name, error], properties: {step: {type: string}, name: {type: string}, error: {type: string}}}
        complete: {type: boolean, description: 'False if there are too many steps, or if a child cannot be read.'}
    BulkResult:
      type: object
      required: [count]
      properties:
        count: {type: integer, description: 'The runs that were changed, or in a dry run would be.'}
        failed: {type: integer}
        undoing: {type: integer, description: Canceled runs that are still undoing their steps.}
        discarding: {type: integer, description: Retries that have discarded completed steps.}
        discards: {type: object, additionalProperties: {type: array, items: {type: string}}, description: Those steps for 20 retries by the new run's id.}
        preview: {$ref: '#/components/schemas/RetryPreview', description: 'In the dry run of a retry, for all of its runs together.'}
        unsettled: {type: array, items: {type: string}, description: 'In the dry run of a retry, up to 100 runs that have steps to settle.'}
        errors:
          type: array
          description: The first 20 failures.
          items: {type: object, required: [run, error], properties: {run: {type: string}, error: {}}}
    Deploy:
      type: object
      required: [project, version, state, deployed, workers, open, stalled]
      properties:
        project: {type: string}
        version: {type: string}
        state: {enum: [current, starting, earlier, rolled_back]}
        deployed: {type: [string, 'null'], description: When it last became the current version.}
        workers: {type: integer}
        open: {type: integer}
        stalled: {type: integer}
    ProjectSwitch:
      type: object
      required: [version, serial, began, rollback, needs_code, variables]
      properties:
        version: {type: string}
        serial: {type: integer, description: Counts the project's switches. This one fails if another comes between.}
        began: {type: string}
        rollback: {type: boolean}
        force: {type: boolean, description: The client sets it to roll back to code that cannot read the stored states of an actor.}
        needs_code: {type: boolean, description: The archive must be stored before the switch.}
        variables: {type: array, items: {type: string}, description: The names of a deploy's variables.}
        secrets: {type: array, items: {type: string}, description: The names of the version's variables that are redacted.}
        reverted: {type: array, items: {type: string}, description: 'The names of the variables that a rollback changes, adds or removes.'}
    Versions:
      type: object
      required: [versions]
      properties:
        versions:
          type: array
          items:
            type: object
            required: [agent, version, given, workers, open, stalled, current, pinned]
            properties:
              {agent: {type: string}, version: {type: [string, 'null']}, given: {type: boolean}, workers: {type: integer},
               open: {type: integer}, stalled: {type: integer}, current: {type: boolean}, pinned: {type: boolean}, deployed: {type: boolean}}
    ScheduleRequest:
      type: object
      description: 'Has `agent` or `to`, and one of `cron`, `every_ms`, `after_ms` and `at_ms`.'
      additionalProperties: false
      properties:
        {agent: {type: string}, input: {}, context: {type: object}, session: {type: string},
         labels: {$ref: '#/components/schemas/Labels'}, priority: {type: integer}, user: {type: string},
         budget: {$ref: '#/components/schemas/Budget'}, overlap: {enum: [skip, queue, allow, replace]},
         to: {type: string}, body: {}, expires_ms: {type: integer},
         cron: {type: string}, every_ms: {type: integer, minimum: 1000}, after_ms: {type: integer}, at_ms: {type: integer},
         timezone: {type: string}, catch_up_ms: {type: integer, minimum: 1000}}
    Schedule:
      type: object
      required: [name, schedule, next_ms, sent, given_up]
      properties:
        {name: {type: string}, schedule: {type: object, description: 'The request as it was set, with `applied_by` if a key or a JWT has set it.'}, next_ms: {type: [integer, 'null']},
         sent: {type: integer}, given_up: {type: integer}, skipped: {type: integer}, missed: {type: integer},
         waiting: {type: integer}, next_local: {type: string}, last_run: {type: string}, defined: {type: boolean},
         paused: {type: boolean}, run: {type: string},
         error: {type: object, properties: {at_ms: {type: integer}, message: {type: string}}}}
    RunSource:
      type: object
      required: [source]
      properties: {source: {type: string}, pipeline: {type: string}, chunks: {type: array, items: {type: integer}}, score: {type: number}}
    RunFile:
      type: object
      required: [name, media_type, size]
      properties: {name: {type: string}, media_type: {type: string}, size: {type: integer}, step: {type: [string, 'null']}}
    Base:
      type: object
      required: [files, bytes]
      properties:
        {name: {type: string}, files: {type: integer}, bytes: {type: integer}, modified: {type: string},
         warnings: {type: array, items: {type: string}, description: 'The files that may hold credentials, when the base is stored.'}}
    WorkspaceVersions:
      type: object
      required: [workspace, directory, files]
      properties:
        workspace: {type: string, description: 'An id that differs between meshes, owners, agents and sessions. A run has that of its session.'}
        revision: {type: string, description: Changes whenever the session's files do. A run has none.}
        directory: {type: string, description: 'The directory that `path` names, or that of the file. It is empty for the top.'}
        files:
          type: array
          items:
            type: object
            required: [path, changed]
            properties:
              path: {type: string, description: Relative to `directory`.}
              version: {type: string, description: 'KIND:MODE:DIGEST. It is missing if a run has removed the path.'}
              changed: {type: boolean, description: A run has changed the path since it was put.}
              put:
                type: object
                description: The put that the version descends from. It is missing if a rewind has taken that back.
                required: [version, modified]
                properties: {version: {type: string}, modified: {type: integer, description: "The file's time, in milliseconds since 1970."}}
    WorkspaceListing:
      type: object
      required: [files]
      properties:
        files:
          type: array
          items:
            type: object
            required: [path, type, size, mode, modified]
            properties:
              {path: {type: string}, type: {enum: [file, directory, link]}, size: {type: integer},
               mode: {type: string, description: In octal digits.}, modified: {type: string, format: date-time},
               target: {type: string, description: Of a link.},
               change: {enum: [added, modified, deleted], description: 'Only with `changed`. A deleted file is listed as it was.'}}
        next: {type: string}
        open_run: {type: string, description: The session's run whose changes it does not have yet.}
    WorkspaceDiff:
      type: object
      required: [changes]
      properties:
        changes:
          type: array
          items:
            type: object
            required: [path, change, patch]
            properties:
              path: {type: string}
              change: {enum: [added, modified, deleted]}
              patch:
                type: string
                description: 'In the format of git diff --binary. For a file of more than 32 MiB it only has the line "Binary files … differ",
                  which git apply refuses. It is empty if only permissions differ that git does not record.'
        ignored:
          type: object
          description: 'On the first page, the changed files that were left out because git ignores them.'
          required: [count, paths]
          properties:
            count: {type: integer}
            paths: {type: array, items: {type: string}, description: 'The first 20. A directory that is ignored as a whole ends with a slash.'}
        next: {type: string}
        open_run: {type: string, description: The session's run whose changes it does not have yet.}
    InputFiles:
      type: [array, 'null']
      maxItems: 20
      description: 'Images and documents for the model of a kind Agent, with 20 MiB in all.'
      items:
        type: object
        required: [data]
        additionalProperties: false
        properties:
          {data: {type: string, description: 'Base64, or a data URL.'}, name: {type: [string, 'null']}, media_type: {type: [string, 'null']}}
    Ingested:
      type: object
      required: [pipeline, source, chunks, changed]
      properties: {pipeline: {type: string}, source: {type: string}, chunks: {type: integer}, changed: {type: boolean},
                   warnings: {type: array, items: {type: string}, description: What was left out of a file.}}
    Role: {enum: [approver, observer, invoker, worker, admin]}
    Secret:
      type: object
      required: [name, hosts, updated, status]
      properties:
        name: {type: string}
        namespace: {type: string}
        hosts: {type: array, items: {type: string}}
        updated: {type: string}
        status: {type: string, enum: [ok, unreadable, deleted]}
        hint: {type: string}
        warnings: {type: array, items: {type: string}}
    APIKey:
      type: object
      required: [name, role, status, agents, requests_per_minute, tokens_per_day, created, expires]
      properties:
        {name: {type: string}, role: {$ref: '#/components/schemas/Role'}, status: {enum: [active, expired, revoked]},
         agents: {type: [array, 'null'], items: {type: string}}, paths: {type: array, items: {type: string}}, requests_per_minute: {type: [integer, 'null']},
         owner: {type: string}, namespace: {type: string}, mesh_requests_per_minute: {type: integer}, user_tokens_per_day: {type: integer},
         tokens_per_day: {type: [integer, 'null']}, created: {type: string, format: date-time},
         expires: {type: [string, 'null'], format: date-time}, key: {type: string, description: The secret.}}
    ResourceMetadata:
      type: object
      required: [resource, authorization_servers, scopes_supported]
      properties:
        {resource: {type: string}, authorization_servers: {type: array, items: {type: string}}, scopes_supported: {type: array, items: {type: string}}}
    Budget:
      type: [object, 'null']
      additionalProperties: false
      properties:
        {tokens: {type: [integer, 'null'], minimum: 0}, cost: {type: [number, 'null'], minimum: 0},
         steps: {type: [integer, 'null'], minimum: 0}, descendants: {type: [integer, 'null'], minimum: 0}}
    RunRequest:
      type: object
      required: [input]
      additionalProperties: false
      properties:
        {input: {description: Must match the agent's `input_schema`.}, session: {type: [string, 'null']}, context: {type: [object, 'null']},
         budget: {$ref: '#/components/schemas/Budget'}, files: {$ref: '#/components/schemas/InputFiles'},
         labels: {type: [object, 'null'], maxProperties: 16, additionalProperties: {type: string}}, user: {type: [string, 'null']},
         delay_ms: {type: [integer, 'null'], minimum: 0, maximum: 31536000000},
         webhook: {type: [string, 'null']}, webhook_secret: {type: [string, 'null']},
         base: {type: [string, 'null'], description: The base that a new workspace begins with. The default is `default`.},
         priority: {type: [integer, 'null'], minimum: -1000, maximum: 1000}, on_busy: {enum: [queue, interrupt, reject, steer, null]}}
    AstromeshRequest:
      type: object
      required: [query]
      properties:
        {query: {}, session_id: {type: [string, 'null']}, context: {type: [object, 'null']}, budget: {$ref: '#/components/schemas/Budget'},
         files: {$ref: '#/components/schemas/InputFiles'}}
    AstromeshAnswer:
      type: object
      required: [run, answer, data, steps, usage, chain]
      properties:
        run: {type: string}
        answer: {type: string}
        data: {}
        steps: {type: array, items: {type: object}}
        usage:
          type: object
          required: [tokens_in, tokens_out, model, by_model]
          properties:
            {tokens_in: {type: integer}, tokens_out: {type: integer}, model: {type: string}, by_model: {type: array, items: {type: object}}}
        chain: {type: [object, 'null']}
    Agent:
      type: object
      required:
        [name, kind, description, namespace, labels, version, input_schema, output_schema, chunk_schema, streaming, invocable, tags, tools,
         workers]
      properties:
        {name: {type: string}, kind: {type: string}, description: {type: string}, namespace: {type: [string, 'null']},
         labels: {$ref: '#/components/schemas/Labels'}, version: {type: [string, 'null']}, input_schema: {}, output_schema: {},
         chunk_schema: {}, streaming: {type: boolean}, invocable: {type: boolean}, tags: {$ref: '#/components/schemas/Names'},
         tools: {$ref: '#/components/schemas/Names'}, workers: {type: [integer, 'null']}, mcp: {type: boolean},
         record_steps: {type: boolean}, paused: {type: boolean, description: Its queue is paused.},
         channel_session: {type: object, required: [type], properties: {type: {type: string, description: Of the channel.},
           owner: {type: string, description: 'Missing if the caller may not read the session, which then need not exist.'}}}}
    Session:
      type: object
      required: [agent, session, title, messages, running, waiting, next]
      properties:
        user: {type: string}
        agent: {type: string}
        session: {type: string}
        title: {type: [string, 'null']}
        messages:
          type: array
          items:
            type: object
            required: [id, role, content]
            properties:
              id: {type: string}
              run: {type: string}
              time: {type: string, format: date-time}
              role: {enum: [system, user, assistant, tool]}
              content: {type: string}
              files: {type: array, items: {$ref: '#/components/schemas/RunFile'}}
              tool_calls:
                type: array
                items:
                  type: object
                  required: [id, name, arguments]
                  properties: {id: {type: string}, name: {type: string}, arguments: {type: string}}
              tool_call_id: {type: string}
              name: {type: string}
        running: {type: [string, 'null']}
        waiting: {$ref: '#/components/schemas/Names'}
        next: {type: [string, 'null']}
    KeyBudget:
      type: object
      required: [key, tokens_per_day, tokens_used_today, tokens_left_today]
      properties:
        {key: {type: string}, tokens_per_day: {type: integer}, tokens_used_today: {type: integer}, tokens_left_today: {type: integer}}
    NamespaceBudget:
      type: object
      required: [namespace, tokens_per_day, tokens_used_today, tokens_left_today]
      properties:
        {namespace: {type: string}, tokens_per_day: {type: integer}, tokens_used_today: {type: integer}, tokens_left_today: {type: integer}}
    UsageRow:
      description: 'A name is absent if it is unknown, or if the rows are not grouped by it.'
      type: object
      required: [steps, tokens_in, tokens_out, cost]
      properties:
        {agent: {type: string}, model: {type: string}, key: {type: string}, steps: {type: integer}, tokens_in: {type: integer},
         tokens_out: {type: integer}, cost: {type: number}, unpriced: {type: boolean}, time: {type: string, format: date-time},
         namespace: {type: string}}
    Worker:
      type: object
      required: [instance, node, slots, busy, activations, agents, actors, inactive, draining]
      properties:
        {instance: {type: string}, namespace: {type: string}, worker: {type: string}, node: {type: string}, slots: {type: integer}, busy: {type: integer},
         activations: {type: integer}, agents: {$ref: '#/components/schemas/Names'}, actors: {$ref: '#/components/schemas/Names'},
         release: {type: string},
         inactive: {$ref: '#/components/schemas/Names'}, draining: {type: boolean}, frozen: {type: boolean}, ordered: {type: boolean},
         retired: {type: boolean}, replica: {type: string},
         actor_code: {type: object, additionalProperties: {type: object, properties: {path: {type: string}, version: {type: string},
           tables: {type: object, additionalProperties: {$ref: '#/components/schemas/Names'}},
           methods: {$ref: '#/components/schemas/Names'}, timeout_ms: {type: integer}, retries: {type: boolean}}}},
         diagnostics: {type: boolean}, features: {$ref: '#/components/schemas/Names'},
         versions: {type: object, additionalProperties: {type: object, properties: {version: {type: string}, source: {type: string}}}}}
    WorkflowRun:
      type: object
      required: [run_id, workflow_name, status, output, steps, context, error, duration_ms]
      properties:
        {run_id: {type: string}, workflow_name: {type: string}, status: {type: string}, output: {}, steps: {type: object},
         context: {type: object}, error: {type: [string, 'null']}, duration_ms: {type: [integer, 'null']}}
    Passage:
      type: object
      required: [content, score, source, chunk, metadata]
      properties: {content: {type: string}, score: {type: number}, source: {type: string}, chunk: {type: integer}, metadata: {type: object}}
    Passages:
      type: object
      required: [query, results, top_k]
      properties:
        {agent: {type: string}, query: {type: string}, results: {type: array, items: {$ref: '#/components/schemas/Passage'}},
         top_k: {type: integer}}
    Tools:
      type: object
      required: [tools, count]
      properties:
        tools:
          type: array
          items:
            type: object
            required: [name, type, description, parameters]
            properties: {name: {type: string}, type: {type: string}, description: {type: string}, parameters: {type: object}}
        count: {type: integer}
    Entries:
      type: object
      required: [entries, next]
      properties:
        entries:
          type: array
          items:
            type: object
            required: [key, revision]
            properties:
              {key: {type: string}, revision: {type: integer}, size: {type: integer}, text: {type: string}, base64: {type: string}}
        next: {type: [string, 'null']}
    Model:
      type: object
      required: [id, object, created, owned_by, kind]
      properties:
        {id: {type: string}, object: {enum: [model]}, created: {type: integer}, owned_by: {type: string}, kind: {enum: [model, agent]}}
    ChatRequest:
      description: A served model also gets all other fields.
      type: object
      required: [model, messages]
      properties:
        {model: {type: string, description: 'A served model, or an agent.'},
         messages: {type: array, items: {type: object, required: [role], properties: {role: {type: string}, content: {}}}},
         stream: {type: [boolean, 'null']}, stream_options: {type: [object, 'null']}}
    ChatCompletion:
      type: object
      required: [id, object, created, model, choices]
      properties:
        id: {type: string}
        object: {type: string}
        created: {type: integer}
        model: {type: string}
        choices:
          type: array
          items:
            type: object
            required: [index, message, finish_reason]
            properties: {index: {type: integer}, message: {type: object}, finish_reason: {type: [string, 'null']}}
        usage: {type: object}
    GPU:
      type: object
      required: [index]
      properties:
        index: {type: integer}
        model: {type: string}
        uuid: {type: string}
        memory_total_bytes: {type: integer}
        memory_free_bytes: {type: integer}
        utilization_percent: {type: integer}
        temperature_celsius: {type: integer}
        mig:
          type: array
          items:
            type: object
            required: [index]
            properties:
              {index: {type: integer}, profile: {type: string}, memory_total_bytes: {type: integer}, memory_free_bytes: {type: integer}}
    Hardware:
      type: object
      required: [gpus]
      properties:
        {cpu_cores: {type: number}, cpu_arch: {type: string}, memory_total_bytes: {type: integer}, memory_available_bytes: {type: integer},
         disk_total_bytes: {type: integer}, disk_free_bytes: {type: integer}, gpu_driver: {type: string}, gpu_cuda: {type: string},
         gpus: {type: array, items: {$ref: '#/components/schemas/GPU'}}}
    Member:
      type: object
      required: [id, name, address, state, since_s, incarnation, boot_epoch, zone, version, tags, capabilities]
      properties:
        {id: {type: string}, name: {type: string}, address: {type: string}, state: {enum: [alive, suspect, dead, left]},
         since_s: {type: number}, incarnation: {type: integer}, boot_epoch: {type: integer}, rtt_ms: {type: number},
         path: {enum: [udp, stream]}, zone: {type: string}, version: {type: string}, tags: {$ref: '#/components/schemas/Labels'},
         capabilities: {$ref: '#/components/schemas/Labels'}, hardware: {$ref: '#/components/schemas/Hardware'}, actors: {type: integer},
         mailbox_depth: {type: integer}, replicas: {enum: [held, pending, handing_over, none]}, can_be_lost: {type: boolean}}
    Status:
      type: object
      required: [mesh, node, members]
      properties:
        mesh:
          type: object
          required: [id, name, health, members]
          properties:
            id: {type: string}
            name: {type: string}
            health: {enum: [healthy, degraded, joining]}
            paused: {type: boolean}
            quorum: {type: boolean, description: 'False once this node has reached no quorum for 10 s, and otherwise absent.'}
            failing: {type: array, items: {type: string}, description: The models and workers that fail. They do not change the health.}
            members:
              type: object
              required: [alive, suspect, dead, left]
              properties: {alive: {type: integer}, suspect: {type: integer}, dead: {type: integer}, left: {type: integer}}
        node:
          type: object
          required: [id, name, state, version, address, boot_epoch, uptime_s, local_health, actors, mailbox_depth, refused, warnings]
          properties:
            {id: {type: string}, name: {type: string}, state: {type: string}, version: {type: string}, address: {type: string},
             http: {type: string}, boot_epoch: {type: integer}, uptime_s: {type: number}, local_health: {type: integer},
             actors: {type: integer}, mailbox_depth: {type: integer}, refused: {type: object},
             warnings: {$ref: '#/components/schemas/Names'}}
        members: {type: array, items: {$ref: '#/components/schemas/Member'}}
    Drain:
      type: object
      required: [id, name, state, reason, leads, replicas, kept]
      properties:
        {id: {type: string}, name: {type: string}, state: {enum: [active, draining, drained, leaving, evicted]}, reason: {type: string},
         leads: {type: integer}, replicas: {type: integer}, kept: {type: integer}, actors: {type: integer}}
    Settings:
      type: object
      required: [replicas, replace_after_ms]
      properties: {replicas: {type: integer}, replace_after_ms: {type: integer}}
    Recovery:
      type: object
      required: [applied, evicted, intact, possibly_stale, lost]
      properties:
        {applied: {type: boolean}, evicted: {$ref: '#/components/schemas/Names'}, intact: {type: array, items: {type: integer}},
         possibly_stale: {type: array, items: {type: integer}}, lost: {type: array, items: {type: integer}}, meta_group: {type: string}}
    Keys:
      type: object
      required: [is_agreed, keys, members]
      properties:
        is_agreed: {type: boolean}
        key: {type: string}
        keys:
          type: array
          items:
            type: object
            required: [id, is_primary, held_by, primary_at]
            properties: {id: {type: string}, is_primary: {type: boolean}, held_by: {type: integer}, primary_at: {type: integer}}
        members:
          type: array
          items:
            type: object
            required: [id, name, state, source]
            properties:
              {id: {type: string}, name: {type: string}, state: {type: string}, primary: {type: string},
               keys: {$ref: '#/components/schemas/Names'}, source: {enum: [answer, gossip, none]}}
    Definition:
      type: object
      required: [kind, name, path, version, origin, change, source]
      properties:
        {kind: {type: string}, name: {type: string}, path: {type: string}, version: {type: integer}, origin: {type: string},
         change: {type: string}, source: {type: string}, key: {type: string}, warnings: {$ref: '#/components/schemas/Names'}}
    Case:
      type: object
      required: [input]
      additionalProperties: false
      properties:
        {name: {}, input: {}, context: {type: object}, history: {type: array}, files: {type: array}, expect: {type: object},
         recorded: {type: array, items: {type: object}}, source: {}, note: {}}
    DraftProblems:
      type: array
      items:
        type: object
        required: [message, hint]
        properties: {message: {type: string}, hint: {type: string}, line: {type: integer}, column: {type: integer}, path: {type: string}}
    ReadOnly:
      type: [object, 'null']
      required: [reason, message, hint]
      properties: {reason: {enum: [directory, worker]}, message: {type: string}, hint: {type: string}}
    Definitions:
      type: object
      required: [definitions]
      properties: {definitions: {type: array, items: {$ref: '#/components/schemas/Definition'}}}
    DeadLetter:
      type: object
      required: [id, path, message_id, sender, reason, failures, at, bytes]
      properties:
        {id: {type: string}, path: {type: string}, message_id: {type: string}, sender: {type: string}, reason: {type: string},
         failures: {type: integer}, at: {type: integer}, bytes: {type: integer}, body: {type: string}, body_base64: {type: string},
         kind: {type: string}, method: {type: string}, replayable: {type: boolean}}
    DeadLetterSelection:
      oneOf:
        - {type: object, required: [ids], properties: {ids: {type: array, minItems: 1, items: {type: string, pattern: '^[0-9]+-[0-9]+$'}}}}
        - {type: object, required: [prefix], properties: {prefix: {type: string, pattern: '^/'}}}
    DeadLetterResult:
      type: object
      required: [done, absent, more, unreached, leaderless]
      properties:
        {done: {$ref: '#/components/schemas/Names'}, absent: {$ref: '#/components/schemas/Names'}, more: {type: boolean},
         unreached: {$ref: '#/components/schemas/Names'}, leaderless: {type: integer},
         refused: {type: object, additionalProperties: {type: string}, description: 'Why each was not replayed, by id.'}}
    Move:
      type: object
      required: [at, reason, from, to]
      properties:
        {at: {type: integer}, reason: {type: string}, from: {$ref: '#/components/schemas/Names'}, to: {$ref: '#/components/schemas/Names'}}
    Event:
      type: object
      required: [id, type, time]
      properties:
        {id: {type: string}, type: {enum: [membership, definitions, user, logs]}, time: {type: string, format: date-time},
         cause: {type: string}, member: {$ref: '#/components/schemas/Member'}, name: {type: string}, change: {type: string},
         origin: {type: string}, payload: {type: string}, payload_base64: {type: string}, level: {type: string}, part: {type: string},
         message: {type: string}, fields: {$ref: '#/components/schemas/Labels'}}
    Gap: {type: object, required: [after, reason], properties: {after: {type: string}, reason: {enum: [dropped, restarted, unknown]}}}
    Deployment:
      type: object
      required: [name, kind, state, min, max, queue, replicas, failures]
      properties:
        name: {type: string}
        kind: {type: string}
        state: {type: string}
        min: {type: integer}
        max: {type: integer}
        queue: {type: integer}
        obstacle: {type: string}
        commit: {type: string}
        warnings: {type: array, items: {type: string}}
        replicas:
          type: array
          items:
            type: object
            required: [id, node, state, reason, outdated, devices, reserved_bytes, requests]
            properties:
              {id: {type: integer}, node: {type: string}, state: {type: string}, progress: {type: string}, reason: {type: string},
               outdated: {type: boolean}, devices: {$ref: '#/components/schemas/Names'}, reserved_bytes: {type: integer},
               estimated_bytes: {type: integer}, taken_bytes: {type: integer},
               context: {type: integer}, requests: {type: integer}, tokens_per_second: {type: number}}
        failures:
          type: array
          items:
            type: object
            required: [node, count, at, reason]
            properties: {node: {type: string}, count: {type: integer}, at: {type: string}, reason: {type: string}}
        candidates:
          type: array
          items:
            type: object
            required: [node, fits, reason]
            properties: {node: {type: string}, fits: {type: boolean}, reason: {type: string}, backing_off: {type: boolean}}
    RPCRequest:
      description: 'A JSON-RPC request, notification or response.'
      type: object
      required: [jsonrpc]
      properties: {jsonrpc: {enum: ['2.0']}, id: {}, method: {type: string}, params: {type: object}, result: {}, error: {type: object}}
    RPCResponse:
      type: object
      required: [jsonrpc, id]
      properties:
        {jsonrpc: {enum: ['2.0']}, id: {}, result: {},
         error: {type: object, required: [code, message], properties: {code: {type: integer}, message: {type: string}, data: {}}}}
    A2AError:
      type: object
      required: [error]
      properties:
        error:
          type: object
          required: [code, status, message, details]
          properties:
            {code: {type: integer}, status: {type: string}, message: {type: string}, details: {type: array, items: {type: object}}}
    A2APart:
      type: object
      properties: {text: {type: string}, data: {}, raw: {type: string}, url: {type: string}, filename: {type: string}, mediaType: {type: string}}
    A2AMessage:
      type: object
      required: [messageId, role, parts]
      properties:
        {messageId: {type: string}, role: {enum: [ROLE_USER, ROLE_AGENT]},
         parts: {type: array, items: {$ref: '#/components/schemas/A2APart'}}, taskId: {type: string}, contextId: {type: string},
         metadata: {type: object}}
    A2ASend:
      type: object
      required: [message]
      properties:
        message: {$ref: '#/components/schemas/A2AMessage'}
        configuration:
          type: object
          properties:
            {returnImmediately: {type: boolean}, historyLength: {type: integer, minimum: 0},
             taskPushNotificationConfig: {$ref: '#/components/schemas/A2APush'}}
        metadata: {type: object}
    A2ATask:
      type: object
      required: [id, contextId, status, metadata]
      properties:
        id: {type: string}
        contextId: {type: string}
        status:
          type: object
          required: [state, timestamp]
          properties:
            {state: {type: string}, message: {$ref: '#/components/schemas/A2AMessage'}, timestamp: {type: string, format: date-time}}
        artifacts:
          type: array
          items:
            type: object
            required: [artifactId, parts]
            properties: {artifactId: {type: string}, parts: {type: array, items: {$ref: '#/components/schemas/A2APart'}}}
        history: {type: array, items: {$ref: '#/components/schemas/A2AMessage'}}
        metadata: {type: object, required: [usage], properties: {usage: {$ref: '#/components/schemas/Usage'}}}
    A2APush:
      type: object
      required: [url]
      properties:
        {id: {type: string}, taskId: {type: string}, url: {type: string}, token: {type: string},
         authentication: {type: object, required: [scheme], properties: {scheme: {type: string}, credentials: {type: string}}}}
    A2ACard:
      type: object
      required: [name, description, version, capabilities, skills, defaultInputModes, defaultOutputModes]
      properties:
        name: {type: string}
        description: {type: string}
        version: {type: string}
        capabilities: {type: object}
        skills: {type: array, items: {type: object}}
        defaultInputModes: {$ref: '#/components/schemas/Names'}
        defaultOutputModes: {$ref: '#/components/schemas/Names'}
        supportedInterfaces:
          type: array
          items:
            type: object
            required: [url, protocolBinding, protocolVersion]
            properties: {url: {type: string}, protocolBinding: {type: string}, protocolVersion: {type: string}}
