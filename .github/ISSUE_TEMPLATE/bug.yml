name: Bug report
description: Sextant or its agent does something wrong.
body:
  - type: markdown
    attributes:
      value: >-
        Issues are public, so remove tokens, passwords and private data from what you paste.
        For a vulnerability, follow the policy on this repository's Security tab instead.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
  - type: textarea
    id: steps
    attributes:
      label: How can we reproduce it?
      description: Give the commands, the query or the request, and name the client that sent it.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version
      description: Paste the output of `sextant --version` or `sextant-agent --version`.
    validations:
      required: true
  - type: textarea
    id: setup
    attributes:
      label: Setup
      description: >-
        Is it one process or a cluster, on which object store, and with which settings or chart values?
        For the agent, add the versions of Linux and Kubernetes.
  - type: textarea
    id: logs
    attributes:
      label: Logs
      description: Paste the lines around the problem, and the output of `sextant status` or `sextant-agent check`.
      render: text
