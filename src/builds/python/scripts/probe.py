"""Loads a Django or Flask app once, and prints its effective settings as one line of JSON.

run-probe.ts appends the call of main. The line holds AppAnswers (see contract/probe.ts), and never a key, a password or
the text of an exception. This runs with the app's own Python, which may be as old as 3.7.
"""

import importlib
import json
import os
import re
import select
import shutil
import signal
import socket
import sys
import tempfile
import traceback
from urllib.parse import unquote, urlsplit

ANSWER_BYTES_MAX = 32 * 1024
SOURCE_BYTES_MAX = 256 * 1024
ITEMS_MAX = 8
HOSTS_MAX = 64
# These folders are large, and loading an app does not write to them.
LINKED_FOLDERS = {".p2p", ".venv", "node_modules", "staticfiles"}
VARIABLE_READ = re.compile(r"""(?:env|environ|config)(?:\.\w+)?[(\[]\s*["']([A-Z][A-Z\d_]{1,60})["']""")
SELECTOR = re.compile(r"(^|_)(CONFIG(URATION|_NAME|_TYPE)?|ENV(IRONMENT)?|SETTINGS(_MODULE)?|MODE|STAGE|PROD(UCTION)?)$")
UPLOAD_SETTING = re.compile(r"(UPLOAD|MEDIA|SAVE)\w*_(FOLDER|DIR|DIRECTORY|PATH|DEST|ROOT)$")
USES_SESSIONS = re.compile(r"flask import [^\n]*\b(session|flash)\b|flask\.(session|flash)\b|flask_(login|wtf|security)")


class Place:
    """The folders in which the app is loaded, and the names that they have in a deployment."""

    def __init__(self, request: dict) -> None:
        self.temporary = os.path.realpath(tempfile.mkdtemp())
        self.built = os.getcwd()
        self.folder = self.built
        self.placeholders = {}

        # Many apps create files when they load. A program's build is kept, so the app gets a copy.
        root = request.get("copiedRoot")
        if root:
            copy = os.path.join(self.temporary, "app")
            copy_tree(root, copy)
            self.folder = os.path.normpath(os.path.join(copy, os.path.relpath(self.built, root)))
            os.environ["HOME"] = self.stand_in("~")

    def stand_in(self, name: str) -> str:
        """Returns an empty folder for a placeholder such as {volume:data}."""
        if name not in self.placeholders:
            self.placeholders[name] = tempfile.mkdtemp(dir=self.temporary)
        return self.placeholders[name]

    def expand(self, value: str) -> str:
        value = value.replace("{folder}", self.folder)
        return re.sub(r"\{(data|volume:[\w.-]+)\}", lambda match: self.stand_in(match.group()), value)

    def name_of(self, path) -> str:
        """Returns a path relative to the app's folder, or below its placeholder, or else as an absolute path."""
        real = os.path.realpath(os.fsdecode(path))
        known = [("", self.folder), ("", self.built), ("/tmp", os.path.dirname(self.temporary))]
        for name, folder in [*self.placeholders.items(), *known]:
            if os.path.commonpath([real, folder]) == folder:
                return os.path.normpath(os.path.join(name, os.path.relpath(real, folder)))
        return real

    def is_own(self, file) -> bool:
        """Whether a file is the app's own code, and not that of a package."""
        if not isinstance(file, str) or not file.endswith(".py") or re.search(r"-packages/|/\.p2p/python", file):
            return False
        return not os.path.isabs(self.name_of(file))


def copy_tree(source: str, target: str) -> None:
    os.mkdir(target)
    for entry in os.scandir(source):
        copy = os.path.join(target, entry.name)
        if entry.name in LINKED_FOLDERS:
            os.symlink(entry.path, copy)
        elif entry.is_dir(follow_symlinks=False):
            copy_tree(entry.path, copy)
        else:
            shutil.copy(entry.path, copy, follow_symlinks=False)


def loaded_source(place: Place) -> str:
    """Returns the text of the app's modules that have been imported."""
    texts = []
    for module in list(sys.modules.values()):
        file = getattr(module, "__dict__", {}).get("__file__")
        if place.is_own(file) and os.path.isfile(file):
            with open(file, encoding="utf-8", errors="replace") as stream:
                texts.append(stream.read(SOURCE_BYTES_MAX))
    return "\n".join(texts)


def key_state(key, source: str) -> str:
    if not key:
        return "missing"

    spellings = [repr(key)[2:-1]] if isinstance(key, bytes) else [str(key), ascii(key)[1:-1]]
    is_literal = any(quote + text + quote in source for text in spellings for quote in "'\"")
    return "constant" if is_literal else "set"


def selectors_in(source: str) -> list:
    """Lists the variables by which the app seems to choose among its settings."""
    return sorted({name for name in VARIABLE_READ.findall(source) if SELECTOR.search(name)})[:ITEMS_MAX]


def sqlite_database(name, place: Place) -> dict:
    text = os.fsdecode(name or "")
    if text == "" or ":memory:" in text or "mode=memory" in text:
        return {"kind": "memory"}

    path = unquote(urlsplit(text).path) if text.startswith("file:") else text
    return {"kind": "sqlite", "path": place.name_of(path)}


def server_database(host) -> dict:
    # An unescaped password can end up in what a parser takes for the host.
    return {"kind": "server", "host": str(host or "localhost").rpartition("@")[2]}


def load_target(target: str):
    """Loads MODULE, MODULE:NAME or MODULE:FACTORY(ARGUMENTS), as a WSGI server does."""
    name, _, expression = target.partition(":")
    module = importlib.import_module(name)
    if not expression:
        return getattr(module, "application", None)
    return eval(expression, vars(module))


def ask_django(target: str, place: Place) -> dict:
    load_target(target)

    from django.conf import settings
    from django.core.exceptions import ImproperlyConfigured

    try:
        key = settings.SECRET_KEY
    except ImproperlyConfigured:
        key = None

    databases = []
    for database in settings.DATABASES.values():
        engine = database.get("ENGINE", "dummy")
        if re.search("sqlite|spatialite", engine):
            databases.append(sqlite_database(database.get("NAME"), place))
        elif not engine.endswith("dummy"):
            databases.append(server_database(database.get("HOST")))

    source = loaded_source(place)
    hosts = [str(host) for host in settings.ALLOWED_HOSTS]
    if settings.DEBUG and not hosts:
        hosts = [".localhost", "127.0.0.1"]

    return {
        "databases": databases,
        "uploads": django_uploads(place),
        "key": key_state(key, source),
        "isDebug": bool(settings.DEBUG),
        "hosts": hosts if len(hosts) <= HOSTS_MAX else None,
        "selectors": selectors_in(source),
    }


def django_uploads(place: Place) -> list:
    from django.apps import apps
    from django.conf import settings
    from django.core.files.storage import FileSystemStorage, default_storage
    from django.db.models import FileField

    # An app without uploads may list only the storage of its static files.
    if "default" not in getattr(settings, "STORAGES", ["default"]):
        return []

    has_file_fields = any(isinstance(field, FileField) for model in apps.get_models() for field in model._meta.fields)
    if not isinstance(default_storage, FileSystemStorage) or not (default_storage.base_location or has_file_fields):
        return []

    upload = {"setting": "MEDIA_ROOT", "path": place.name_of(default_storage.location)}
    url = str(default_storage.base_url or "")
    if re.match(r"/[^/]", url):
        upload.update(url=url, isRouted=django_routes(url))
    return [upload]


def django_routes(url: str):
    """Whether a view is meant for the files below a URL. Returns None if the URLs cannot be loaded."""
    from django.urls import Resolver404, resolve

    def view_of(prefix: str):
        try:
            return resolve(prefix + "picture.png").func
        except Resolver404:
            return None

    try:
        view = view_of(url)
        # A view that takes every path is that of a single-page app or a CMS.
        return view is not None and view is not view_of("/no-such-folder/")
    except Exception:
        return None


def ask_flask(target: str, place: Place) -> dict:
    import flask

    # The target may be middleware, which hides the app.
    created = []
    initialise = flask.Flask.__init__

    def record_app(self, *args, **options):
        initialise(self, *args, **options)
        created.append(self)

    flask.Flask.__init__ = record_app
    opened = watch_sqlite()
    skip_server_tables()

    loaded = load_target(target)
    app = loaded if isinstance(loaded, flask.Flask) else created[-1]
    settings = {name: os.fspath(value) for name, value in app.config.items() if isinstance(value, (str, os.PathLike))}

    named = [value for name, value in settings.items() if re.search("DATABASE|DB", name)]
    files = [value for value in named if re.fullmatch(r"[^:]+\.(db|sqlite3?)", value)]
    # Packages open databases in memory to find out what SQLite can do.
    plain = [sqlite_database(name, place) for name in files + opened if name not in ("", ":memory:")]

    source = loaded_source(place)
    needs_key = app.secret_key or USES_SESSIONS.search(source)
    return {
        "databases": sqlalchemy_databases(app, place) + plain,
        "uploads": [
            {"setting": name, "path": place.name_of(value)}
            for name, value in settings.items()
            if UPLOAD_SETTING.search(name) and "URL" not in name and value and "://" not in value
        ],
        "key": key_state(app.secret_key, source) if needs_key else "unused",
        "isDebug": bool(app.debug),
        "hosts": flask_hosts(app),
        "selectors": selectors_in(source),
    }


def flask_hosts(app):
    hosts = app.config.get("TRUSTED_HOSTS")
    if isinstance(hosts, str):
        return [hosts]
    return list(hosts) if hosts and len(hosts) <= HOSTS_MAX else None


def watch_sqlite() -> list:
    """Returns a list that receives the name of each SQLite database that is opened."""
    opened = []

    def on_event(event: str, args: tuple) -> None:
        if event == "sqlite3.connect":
            opened.append(os.fsdecode(args[0]))

    if hasattr(sys, "addaudithook"):
        sys.addaudithook(on_event)
    return opened


def skip_server_tables() -> None:
    """Many apps create their tables when they load, and a build cannot reach a database server."""
    try:
        from sqlalchemy import MetaData
    except ImportError:
        return

    create_all = MetaData.create_all

    def create_in_sqlite(self, bind=None, *args, **options):
        if bind is None or bind.dialect.name == "sqlite":
            create_all(self, bind, *args, **options)

    MetaData.create_all = create_in_sqlite


def sqlalchemy_databases(app, place: Place) -> list:
    extension = app.extensions.get("sqlalchemy")
    if extension is None:
        return []

    # Only an engine knows where a relative path leads. Before version 3, the extension has another shape.
    with app.app_context():
        engines = extension.engines.values() if hasattr(extension, "engines") else [extension.db.engine]
        urls = [engine.url for engine in engines]

    return [
        sqlite_database(url.database, place) if url.drivername.startswith("sqlite") else server_database(url.host)
        for url in urls
    ]


def refuse_connection(*_args, **_options):
    raise ConnectionRefusedError("The app is only being asked for its settings")


def enter(request: dict, place: Place) -> None:
    """Gives this process the variables and folders that the app's server would have."""
    for name in request["unset"]:
        os.environ.pop(name, None)
    os.environ.update({name: place.expand(value) for name, value in request["env"].items()})

    os.chdir(place.folder)
    for path in request["mounts"]:
        if path != "~" and not os.path.lexists(path):
            os.makedirs(path)

    os.chdir(request["directory"])
    search_path = [*request["imports"], ".", *request["env"].get("PYTHONPATH", "").split(":")]
    sys.path[:0] = [os.path.abspath(place.expand(path)) for path in search_path]
    sys.argv = ["gunicorn"]

    # Loading must not register a webhook or send a message.
    socket.socket.connect = socket.socket.connect_ex = refuse_connection


def failure_text(error: BaseException, place: Place) -> str:
    """Names an exception and its place. Its message may hold a password, so only the name of what is missing is kept."""
    text = "it raised " + type(error).__name__
    own = [frame for frame in traceback.extract_tb(error.__traceback__) if place.is_own(frame.filename)]
    read = VARIABLE_READ.findall(own[-1].line or "") if own else []

    missing = error.name if isinstance(error, ImportError) else next((name for name in read if name in str(error)), None)
    if missing:
        text += " for " + missing
    if own:
        text += " in {}:{}".format(place.name_of(own[-1].filename), own[-1].lineno)
    return text


def ask(request: dict) -> dict:
    place = Place(request)
    try:
        enter(request, place)
        answers = (ask_django if request["framework"] == "Django" else ask_flask)(request["target"], place)
    except BaseException as error:
        return {"unknown": failure_text(error, place)}

    for name in ("databases", "uploads"):
        distinct = {json.dumps(item): item for item in answers[name]}
        answers[name] = list(distinct.values())[:ITEMS_MAX]
    return {**answers, "folder": place.built}


def answer_in_child(request: dict, pipe: int) -> None:
    try:
        os.setsid()
        # An app may print its settings.
        nowhere = os.open(os.devnull, os.O_RDWR)
        for descriptor in (0, 1, 2):
            os.dup2(nowhere, descriptor)

        os.write(pipe, json.dumps(ask(request)).encode())
    finally:
        # The app's threads would delay an ordinary exit.
        os._exit(0)


def main(request: dict) -> None:
    reader, writer = os.pipe()

    # Only another process can stop an app that hangs in native code.
    child = os.fork()
    if child == 0:
        answer_in_child(request, writer)
    os.close(writer)

    seconds = request["timeoutMs"] / 1000
    if select.select([reader], [], [], seconds)[0]:
        answer = os.read(reader, ANSWER_BYTES_MAX).decode() or json.dumps({"unknown": "it exited while loading"})
    else:
        answer = json.dumps({"unknown": "it had not loaded after {:g} s".format(seconds)})

    print("p2p-answers " + answer, flush=True)
    os.killpg(child, signal.SIGKILL)

    # A builder neither caches nor exports a step that fails, so nothing of this run is kept.
    sys.exit(1)
