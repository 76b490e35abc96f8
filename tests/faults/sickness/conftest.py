import contextlib

import pytest

from .trial import Trial


@pytest.fixture
def t(request, program, patience_s):
    """Yields a trial whose cluster has not started. A failure shows the members' logs."""
    options = request.config.option
    with contextlib.ExitStack() as cleanup:
        trial = Trial(program, options.other, patience_s, cleanup)
        if options.worker_threads:
            trial.settings["--worker-threads"] = str(options.worker_threads)
        request.node.logs = trial.logs
        yield trial
