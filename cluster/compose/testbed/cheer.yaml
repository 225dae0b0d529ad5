# An agent that needs no model. It calls `shout`, which the testbed's worker serves.
apiVersion: meshnode/v1
kind: Flow
metadata: {name: cheer}
spec:
  description: Cheers for someone.
  input_schema: {type: string}
  flow:
    - map: "go {{ input }}"
    - shout
