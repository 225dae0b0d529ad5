"""Asks a model with Anthropic's official client, and prints what it got. It runs in an environment that has the client.

usage: anthropic_client.py URL MODEL QUESTION    the key is in ANTHROPIC_API_KEY
"""

import json
import sys

import anthropic

url, model, question = sys.argv[1:]
client = anthropic.Anthropic(base_url=url, max_retries=0, http_client=anthropic.DefaultHttpxClient(trust_env=False))
request = {"model": model, "messages": [{"role": "user", "content": question}]}
options = {"max_tokens": 16, "extra_body": {"temperature": 0}}
with client.messages.stream(**request, **options) as stream:
    pieces = list(stream.text_stream)
    streamed = stream.get_final_message()
whole = client.beta.messages.create(**request, **options)
try:
    refusal = client.messages.create(**{**request, "model": "absent"}, **options).id
except anthropic.NotFoundError as error:
    refusal = error.body["error"]["type"]
result = {
    "pieces": pieces,
    "text": whole.content[0].text,
    "usage": [each.usage.model_dump() for each in (streamed, whole)],
    "counted": client.messages.count_tokens(**request).input_tokens,
    "models": [each.id for each in client.models.list()],
    "refusal": refusal,
}
print(json.dumps(result))
