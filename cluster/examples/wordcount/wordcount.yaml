# Counts words, one actor per key: meshnode call /text/wordcount/my-book --data '{"text": "call me Ishmael"}'
apiVersion: meshnode/v1
kind: Actor
metadata: {name: wordcount}
spec:
  path: /text/wordcount/{key}
  handler:
    exec: {command: [python3, wordcount.py], timeout: 30s, inherit: [WORDCOUNT_JOURNAL]}
  mailbox: {limit: 10000}
