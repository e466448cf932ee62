# Production defaults for Python's servers and frameworks. A .pth file loads this module into every process of the
# app's virtual environment. Flags would override gunicorn.conf.py and miss a server that a script starts, whereas a
# default that is set here applies only if the app has not chosen a value.
import functools
import os
import sys

# The requests that an instance of gunicorn serves at the same time. Each may hold a database connection.
CONCURRENT_REQUESTS = 16
# The node sets this for new services. An older one may rely on a single thread, or on cookies over HTTP.
USES_DEFAULTS = os.environ.get("P2P_PRODUCTION_DEFAULTS") == "1"


def wraps(owner, name):
    # Replaces a function. The replacement gets the original as its first argument.
    def replace(replacement):
        original = getattr(owner, name)

        @functools.wraps(original)
        def call(*args, **options):
            return replacement(original, *args, **options)

        setattr(owner, name, call)

    return replace


def add_gunicorn_threads(module):
    chosen = set()

    @wraps(module.Config, "set")
    def record(original, config, name, value):
        chosen.add(name)
        original(config, name, value)

    @wraps(module.BaseApplication, "do_load_config")
    def load(original, application):
        chosen.clear()
        original(application)
        if chosen & {"threads", "worker_class"}:
            return

        # More processes would multiply the memory, and split any state that the app keeps in it.
        config = application.cfg
        config.set("threads", max(1, round(CONCURRENT_REQUESTS / max(1, config.workers))))
        # A threaded worker could close an idle connection just as the gateway sends a request on it.
        if "keepalive" not in chosen:
            config.set("keepalive", 0)


def trust_gateway_in_waitress(module):
    @wraps(module.Adjustments, "__init__")
    def create(original, adjustments, **options):
        if not any("proxy" in name or name == "url_scheme" for name in options):
            options.update(trusted_proxy="*", trusted_proxy_headers="x-forwarded-proto")
        original(adjustments, **options)


def trust_gateway_in_asgi(application):
    original = application.__call__

    # Servers recognise an ASGI application by this being a coroutine function.
    async def call(app, scope, receive, send):
        if (b"x-forwarded-proto", b"https") in map(tuple, scope.get("headers", ())):
            scope["scheme"] = "wss" if scope["type"] == "websocket" else "https"
        await original(app, scope, receive, send)

    application.__call__ = call


def use_https_in_flask(module):
    from flask.sessions import SessionInterface

    # None tells the default apart from an app's own False.
    defaults = module.Flask.default_config
    module.Flask.default_config = type(defaults)(defaults, SESSION_COOKIE_SECURE=None)

    @wraps(module.Flask, "wsgi_app")
    def serve(original, app, environ, start_response):
        if environ.get("HTTP_X_FORWARDED_PROTO") == "https":
            environ["wsgi.url_scheme"] = "https"
        return original(app, environ, start_response)

    @wraps(SessionInterface, "get_cookie_secure")
    def is_secure(original, interface, app):
        from flask import has_request_context, request

        chosen = original(interface, app)
        return has_request_context() and request.is_secure if chosen is None else chosen


def serve_static_files(get_response):
    # A middleware for Django, which otherwise serves its static files only with DEBUG.
    from django.conf import settings
    from django.contrib.staticfiles import finders
    from django.http import FileResponse
    from django.utils._os import safe_join

    def find(name):
        collected = settings.STATIC_ROOT and safe_join(settings.STATIC_ROOT, name)
        return collected if collected and os.path.isfile(collected) else finders.find(name)

    def respond(request):
        prefix = settings.STATIC_URL
        is_static = prefix and request.path.startswith(prefix) and request.method in ("GET", "HEAD")
        file = is_static and find(request.path[len(prefix):])
        if not file or not os.path.isfile(file) or "/." in request.path:
            return get_response(request)

        response = FileResponse(open(file, "rb"))
        response["Cache-Control"] = "max-age=60"
        return response

    return respond


def replace_django_key(settings, key):
    # Settings such as SIMPLE_JWT have already copied the key from the source.
    replaced = settings.SECRET_KEY
    top = vars(settings)
    for group in [top, *(value for value in top.values() if isinstance(value, dict))]:
        for name, value in group.items():
            if replaced and value is replaced and str(name).endswith(("KEY", "SECRET")):
                group[name] = key
    settings.SECRET_KEY = key


def override_django_settings(settings):
    def given(name):
        return os.environ.get("DJANGO_OVERRIDE_" + name, "")

    def is_on(name):
        return given(name).lower() in ("true", "1")

    if given("SECRET_KEY"):
        replace_django_key(settings, given("SECRET_KEY"))
    if given("ALLOWED_HOSTS"):
        settings.ALLOWED_HOSTS = [*settings.ALLOWED_HOSTS, *given("ALLOWED_HOSTS").replace(",", " ").split()]
    if given("DEBUG"):
        settings.DEBUG = is_on("DEBUG")
    if given("MEDIA_ROOT"):
        # The app may rely on it being a Path.
        settings.MEDIA_ROOT = type(settings.MEDIA_ROOT or "")(given("MEDIA_ROOT"))
    if is_on("SERVE_STATIC"):
        settings.MIDDLEWARE = [__name__ + ".serve_static_files", *settings.MIDDLEWARE]


def adjust_django_settings(settings):
    override_django_settings(settings)
    if USES_DEFAULTS and not settings.is_overridden("SECURE_PROXY_SSL_HEADER"):
        settings.SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")


def watch_django_settings(module):
    @wraps(module.Settings, "__init__")
    def create(original, settings, *args, **options):
        original(settings, *args, **options)
        adjust_django_settings(settings)


def secure_django_cookie(middleware, prefix):
    # The setting itself would break sign-in on a host without HTTPS.
    @wraps(middleware, "process_response")
    def respond(original, instance, request, response):
        from django.conf import settings

        response = original(instance, request, response)
        cookie = response.cookies.get(getattr(settings, prefix + "_NAME"))
        if cookie is not None and request.is_secure() and not settings.is_overridden(prefix + "_SECURE"):
            cookie["secure"] = True
        return response


def log_django_errors(module):
    # Without DEBUG, Django only emails its errors.
    import logging

    fallback = logging.StreamHandler()
    fallback.setLevel(logging.ERROR)
    fallback.setFormatter(logging.Formatter("%(levelname)s %(name)s: %(message)s"))

    def prints(handler, record):
        is_console = getattr(handler, "stream", None) in (sys.stdout, sys.stderr)
        return is_console and handler is not fallback and record.levelno >= handler.level and handler.filter(record)

    def is_unprinted(record):
        logger = logging.getLogger(record.name)
        while logger:
            if any(prints(handler, record) for handler in logger.handlers):
                return False
            logger = logger.propagate and logger.parent
        return True

    fallback.addFilter(is_unprinted)

    @wraps(module, "configure_logging")
    def configure(original, *args, **options):
        original(*args, **options)
        for logger in map(logging.getLogger, ["django", "django.request"]):
            # Python itself prints the records of a logger without handlers.
            if logger.hasHandlers() and (logger.name == "django" or not logger.propagate):
                # It goes first, because the handler that sends mail may fail.
                logger.handlers = [fallback] + [each for each in logger.handlers if each is not fallback]


AFTER_IMPORT = {"django.conf": watch_django_settings, "django.utils.log": log_django_errors}
if USES_DEFAULTS:
    AFTER_IMPORT.update({
        "django.contrib.sessions.middleware": lambda it: secure_django_cookie(it.SessionMiddleware, "SESSION_COOKIE"),
        "django.middleware.csrf": lambda it: secure_django_cookie(it.CsrfViewMiddleware, "CSRF_COOKIE"),
        "flask.app": use_https_in_flask,
        "gunicorn.app.base": add_gunicorn_threads,
        "quart.app": lambda it: trust_gateway_in_asgi(it.Quart),
        "starlette.applications": lambda it: trust_gateway_in_asgi(it.Starlette),
        "waitress.adjustments": trust_gateway_in_waitress,
    })


class ImportWatcher:
    # Imports nothing early, so that it costs other processes no time and gevent can still patch first.
    def find_spec(self, name, path=None, target=None):
        if name not in AFTER_IMPORT:
            return None

        from importlib.machinery import PathFinder, SourceFileLoader

        spec = PathFinder.find_spec(name, path, target)
        if spec is None or not isinstance(spec.loader, SourceFileLoader):
            return None

        @wraps(spec.loader, "exec_module")
        def execute(original, module):
            original(module)
            try:
                AFTER_IMPORT[name](module)
            except (AttributeError, ImportError) as problem:
                sys.stderr.write("WARNING p2p_runtime: no defaults for this version of %s: %s\n" % (name, problem))

        return spec


sys.meta_path.insert(0, ImportWatcher())
