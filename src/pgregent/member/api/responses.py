"""The responses of actions, and their errors. An error carries the code of its cause, if any."""

from collections.abc import Awaitable, Callable

from aiohttp import web

from pgregent.common.client.replies import CODE_HEADER
from pgregent.common.messages.json_format import write_answer
from pgregent.common.messages.request import Accepted
from pgregent.core.errors import Refused, Unavailable

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class Rejected(Refused):
    """A refusal for which Patroni's route has its own HTTP status."""

    def __init__(self, status: int, message: str, code: str) -> None:
        super().__init__(message, code)
        self.status = status


def json_errors(handler: Handler, refused: int = 409) -> Handler:
    """Wrap `handler`: Refused becomes a JSON error with the status `refused`, Unavailable a 503."""

    async def handle(request: web.Request) -> web.StreamResponse:
        try:
            return await handler(request)
        except Refused as error:
            return error_response(refused, str(error), error.code)
        except Unavailable as error:
            return error_response(503, str(error))

    return handle


def text_errors(handler: Handler, refused: int = 409) -> Handler:
    """Like `json_errors`, for Patroni's actions. Rejected keeps its own status."""

    async def handle(request: web.Request) -> web.StreamResponse:
        try:
            return await handler(request)
        except Refused as error:
            status = error.status if isinstance(error, Rejected) else refused
            return text_response(status, str(error), error.code)
        except Unavailable as error:
            return text_response(503, str(error))

    return handle


def error_response(status: int, text: str, code: str = "") -> web.Response:
    """Return a JSON error. `text` has one line for each error."""
    document = {"error": "; ".join(text.splitlines())}
    return web.json_response(document | ({"code": code} if code else {}), status=status)


def text_response(status: int, text: str, code: str = "") -> web.Response:
    """Return a plain text response, as Patroni's actions do."""
    return web.Response(status=status, text=text, headers={CODE_HEADER: code} if code else None)


def answer_response(answer: object) -> web.Response:
    """Return the response that carries a request's answer, which is a dataclass."""
    status = 202 if isinstance(answer, Accepted) else 200
    return web.json_response(write_answer(answer), status=status)
