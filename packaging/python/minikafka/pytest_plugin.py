"""The pytest plugin: the fixtures, the marker ``minikafka``, and the log and findings under a failed test."""

import os
import time
from collections.abc import Generator, Iterator
from contextlib import ExitStack
from datetime import UTC, datetime
from typing import Any

import pytest

from ._binary import MiniKafkaError
from ._broker import MiniKafka, running_tests, started_brokers

_SETUP_TIME = pytest.StashKey[float]()
_SETUP_DATETIME = pytest.StashKey[datetime]()
_HAS_PASSED = pytest.StashKey[bool]()
_EARLIER_BROKERS = pytest.StashKey[set[MiniKafka]]()  # Those that were running before the test's setup.
# The line of the findings that stands for an empty timeline.
_NO_ACTIVITY = "No client has produced, fetched or joined a group."


@pytest.fixture
def minikafka(request: pytest.FixtureRequest, _minikafka_test_cleanup: ExitStack) -> MiniKafka:
    """A new broker for this test. @pytest.mark.minikafka(...) passes arguments to MiniKafka."""
    options: dict[str, Any] = {}
    for marker in reversed(list(request.node.iter_markers("minikafka"))):  # The closest marker wins.
        if marker.args:
            raise TypeError("the minikafka marker takes only keyword arguments, such as topics=['orders']")
        options.update(marker.kwargs)
    return _minikafka_test_cleanup.enter_context(MiniKafka(**options))


@pytest.fixture(scope="session")
def minikafka_session_options() -> dict[str, Any]:
    """The arguments of MiniKafka for minikafka_session. Override this fixture in the top conftest.py."""
    return {}


@pytest.fixture(scope="session")
def minikafka_session(minikafka_session_options: dict[str, Any], _minikafka_session_cleanup: ExitStack) -> MiniKafka:
    """One broker for the session, or for each worker of pytest-xdist. Use it in your application's session fixture."""
    return _minikafka_session_cleanup.enter_context(MiniKafka(**minikafka_session_options))


@pytest.fixture
def minikafka_shared(minikafka_session: MiniKafka) -> MiniKafka:
    """The broker of minikafka_session, after a reset for this test."""
    has_other_workers = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", 1)) > 1
    if minikafka_session._attach_url and has_other_workers:
        raise MiniKafkaError("parallel workers would reset the attached broker during each other's tests; remove -n")
    minikafka_session.reset()
    return minikafka_session


# pytest sets up a plugin's autouse fixtures first in their scope, and so tears them down last. A broker that these two
# stop therefore outlives even the fixtures that do not depend on it.


@pytest.fixture(scope="session", autouse=True)
def _minikafka_session_cleanup() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


@pytest.fixture(autouse=True)
def _minikafka_test_cleanup(request: pytest.FixtureRequest) -> Iterator[ExitStack]:
    # A fault that a fixture of a wider scope has added may be meant for a later test, so the broker's stop checks it.
    test = os.urandom(8).hex()
    with ExitStack() as stack:
        running_tests.append(test)
        yield stack
        running_tests.remove(test)
        failures = [failure for broker in list(started_brokers) if (failure := broker._check_faults(test))]
    if failures and request.node.stash.get(_HAS_PASSED, False):
        pytest.fail("\n".join(failures), pytrace=False)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "minikafka(**options): pass arguments to the MiniKafka of the fixture minikafka")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    item.stash[_SETUP_TIME] = time.monotonic()
    item.stash[_SETUP_DATETIME] = datetime.now(UTC)
    started_brokers.difference_update([broker for broker in started_brokers if not broker._info])
    item.stash[_EARLIER_BROKERS] = set(started_brokers)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> Generator[None, Any, None]:
    report = (yield).get_result()
    if report.when == "call":
        item.stash[_HAS_PASSED] = report.passed
    if not report.failed:
        return
    findings: dict[MiniKafka, str] = {}
    for broker in list(started_brokers):
        # A broker that several tests share also has the lines of earlier tests.
        if log := broker._log_since(item.stash.get(_SETUP_TIME, time.monotonic())):
            report.sections.append(("Captured Mini Kafka log", log))
        if call.excinfo and broker._has_findings(call.excinfo.value):
            continue
        text = broker._describe_failure(item.stash.get(_SETUP_DATETIME, None))
        if _belongs_to(broker, item) or _NO_ACTIVITY not in text:
            findings[broker] = text
    for broker, text in findings.items():
        report.sections.append(("Mini Kafka findings" + (f" of {broker!r}" if len(findings) > 1 else ""), text))


def _belongs_to(broker: MiniKafka, item: pytest.Item) -> bool:
    """Reports whether the test has started the broker, or depends on a fixture whose value it is."""
    fixture_values = (getattr(item, "funcargs", None) or {}).values()
    return broker not in item.stash.get(_EARLIER_BROKERS, set()) or any(value is broker for value in fixture_values)
