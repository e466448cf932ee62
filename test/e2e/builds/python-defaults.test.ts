/* Runs Debian's gunicorn, Flask and Django with the module that builds add to an app's environment. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test, type TestContext } from 'node:test'
import { scriptFile } from '../../../src/builds/python/script-file.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'

const skip = ['nginx, mosquitto, gunicorn, postgres', 'django, psycopg2, tcpdump'].some(isLeftOut) && 'needs Django'
const OLDER_SERVICE = { P2P_PRODUCTION_DEFAULTS: '0' }

const FLASK = `import os, flask
app = flask.Flask("shop")
app.secret_key = "key"
if "INSECURE" in os.environ: app.config["SESSION_COOKIE_SECURE"] = False
@app.route("/")
def home():
    flask.session["user"] = 1
    return flask.request.scheme
for scheme in ["http", "https"]:
    response = app.test_client().get("/", headers={"X-Forwarded-Proto": scheme})
    print(response.text, "Secure" in response.headers["Set-Cookie"])
`
const SETTINGS = `SECRET_KEY = "key"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "__main__"
SESSION_ENGINE = "django.contrib.sessions.backends.signed_cookies"
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware", "django.middleware.csrf.CsrfViewMiddleware"]
`
const DJANGO = `import django
django.setup()
from django import http, test, urls
from django.middleware.csrf import get_token
def home(request):
    request.session["token"] = get_token(request)
    return http.HttpResponse(request.scheme)
urlpatterns = [urls.path("", home), urls.path("broken", lambda request: 1 / 0)]
for scheme in ["http", "https"]:
    response = test.Client().get("/", HTTP_X_FORWARDED_PROTO=scheme)
    print(response.content.decode(), str(response.cookies).count("; Secure"))
test.Client(raise_request_exception=False).get("/broken")
`

async function python(t: TestContext, args: string, files: Record<string, string>, variables = {}): Promise<string> {
  const cwd = temporaryDirectory(t)
  await writeFolder(cwd, { ...files, 'sitecustomize.py': scriptFile('scripts/p2p_runtime.py') })

  const env = { PYTHONPATH: cwd, DJANGO_SETTINGS_MODULE: 'settings', P2P_PRODUCTION_DEFAULTS: '1', ...variables }
  const { status, stdout, stderr } = spawnSync('/usr/bin/python3', args.split(' '), { cwd, env, encoding: 'utf8' })
  assert.equal(status, 0, stderr)
  return stdout + stderr
}

test('gunicorn gets threads, unless the app has chosen or has opted out', { skip }, async (t) => {
  const threadsWith = async (flags: string, config: string, env = {}): Promise<number> => {
    const files = { 'app.py': 'application = print', 'gunicorn.conf.py': config }
    const printed = await python(t, `-m gunicorn --print-config app ${flags}`.trim(), files, env)
    return Number(/^threads += (\d+)/m.exec(printed)?.[1])
  }

  assert.equal(await threadsWith('', 'timeout = 60'), 16)
  assert.equal(await threadsWith('--workers 4', ''), 4)
  assert.equal(await threadsWith('--worker-class sync', ''), 1)
  assert.equal(await threadsWith('', 'threads = 1'), 1)
  assert.equal(await threadsWith('', '', { GUNICORN_CMD_ARGS: '--threads 3' }), 3)
  assert.equal(await threadsWith('', '', OLDER_SERVICE), 1)
})

test("Flask's URLs and cookie follow the visitor's scheme", { skip }, async (t) => {
  const files = { 'app.py': FLASK }

  assert.equal(await python(t, 'app.py', files), 'http False\nhttps True\n')
  assert.equal(await python(t, 'app.py', files, { INSECURE: '1' }), 'http False\nhttps False\n')
})

test("Django's URLs and cookies follow the visitor's scheme, and an error is logged once", { skip }, async (t) => {
  const onlyMail = `LOGGING = {"version": 1, "handlers": {"mail": {"class": "django.utils.log.AdminEmailHandler"}},
    "loggers": {"django.request": {"handlers": ["mail"], "propagate": False}}}`
  const cases: [settings: string, env: object, overHttps: string][] = [
    ['', {}, 'https 2'],
    ['import logging; logging.basicConfig(); CSRF_COOKIE_SECURE = False', {}, 'https 1'],
    [onlyMail, OLDER_SERVICE, 'http 0'],
  ]

  for (const [settings, env, overHttps] of cases) {
    const printed = await python(t, 'app.py', { 'app.py': DJANGO, 'settings.py': SETTINGS + settings }, env)
    assert.deepEqual(printed.split('\n', 2), ['http 0', overHttps])
    assert.equal(printed.match(/^ZeroDivisionError/gm)?.length, 1)
  }
})
