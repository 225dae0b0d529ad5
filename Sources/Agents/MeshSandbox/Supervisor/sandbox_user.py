"""The sandbox's user, with its login shell and its settings for git."""

from __future__ import annotations

import json
import re

from sandbox_job import SANDBOX_ID, SCRATCH_PATHS

# Each directory in which a repository may ignore scratch paths costs two descriptors.
REPOSITORY_DEPTH_MAX = 3
# The node's own settings may have credentials. `GitPrograms` has the programs in /fallback.
GIT_SETTINGS = r"""[user]
    name = Agent
    email = agent@sandbox.invalid
[core]
    # Nobody could use an editor, so git keeps the text as it is, unless a command names a program.
    editor = "sh -c \"${VISUAL:-${EDITOR:-true}} \\\"\\$1\\\"\" editor"
    # git-lfs may insist on a password before it sends a request, to which the proxy adds the real one.
    askPass = /fallback/git-askpass
[filter "lfs"]
    clean = PATH=$PATH:/fallback git-lfs clean -- %f
    smudge = PATH=$PATH:/fallback git-lfs smudge -- %f
    process = PATH=$PATH:/fallback git-lfs filter-process
    required = true
[lfs]
    # A checkout keeps the pointer of a file that no rule lets it download.
    skipDownloadErrors = true
"""


def git_files() -> dict[str, str]:
    """The settings. They make git ignore the scratch paths, in whichever directory above them the repository is."""
    patterns: dict[str, str] = {}
    for path in sorted(SCRATCH_PATHS):
        names = [re.sub(r"[][\\ ]", r"\\\g<0>", name) for name in path.split("/")]
        for count in range(1, min(len(names), REPOSITORY_DEPTH_MAX + 2)):
            top = "/".join(names[:count])
            patterns[top] = patterns.get(top, "") + "/" + "/".join(names[count:]) + "\n"
    files = {"/etc/gitconfig": GIT_SETTINGS}
    for number, (top, text) in enumerate(patterns.items()):
        name = f"/etc/git-scratch/{number}"
        condition = json.dumps(f"gitdir:/{top}/.git", ensure_ascii=False)
        files["/etc/gitconfig"] += f"[includeIf {condition}]\n\tpath = {name}.config\n"
        files[name + ".config"] = f"[core]\n\texcludesFile = {name}.ignore\n"
        files[name + ".ignore"] = text
    return files


def user_files() -> dict[str, str]:
    return {
        "/etc/passwd": f"sandbox:x:{SANDBOX_ID}:{SANDBOX_ID}::/tmp:/bin/bash\n",
        "/etc/group": f"sandbox:x:{SANDBOX_ID}:\n",
        # A repository's own settings may name Vim, which waits even without a terminal.
        "/etc/vim/vimrc": "autocmd VimEnter */.git/* qall\n",
        **git_files(),
    }
