import contextlib
import shutil
import tempfile
from pathlib import Path

import pytest

from .trial import Trial


@pytest.fixture
def t(request, program, patience_s):
    """Yields three members that have not started. A failure keeps their logs and data directories."""
    folder = Path(tempfile.mkdtemp(prefix="kuberaft-damage-")).resolve()
    with contextlib.ExitStack() as cleanup:
        trial = Trial(program, folder, patience_s, request.config.option.stride, cleanup)
        request.node.logs = trial.logs
        yield trial
    if not getattr(request.node, "has_failed", False):
        shutil.rmtree(folder)
