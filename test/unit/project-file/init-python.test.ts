import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test, type TestContext } from 'node:test'
import { parse } from 'yaml'
import { applyEdits } from '../../../dashboard/src/components/project-file/additions.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { askQuestions } from '../../../src/project-file/init/ask-questions.ts'
import type { Proposal } from '../../../src/project-file/init/proposal.ts'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from '../cli/fake-context.ts'

type Files = Record<string, string>

const SETTINGS = `BASE_DIR = Path(__file__).resolve().parent.parent
SECRET_KEY = "django-insecure-1"
DEBUG = True
ALLOWED_HOSTS = []
INSTALLED_APPS = ["django.contrib.staticfiles"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": BASE_DIR / "db.sqlite3"}}
`
const MEDIA = 'MEDIA_ROOT = os.path.join(BASE_DIR, "var", "media")\nMEDIA_URL = "files/"\n'

async function propose(t: TestContext, files: Files, ask?: (proposal: Proposal) => Promise<void>) {
  const { folder } = fakeUser(t)
  await writeFolder(folder, files)

  const proposed = await proposeProject(folder, { name: 'shop', domain: 'apps.example', ask })
  parseProjectFile(proposed.text, 'p2p.yaml')
  const { services } = parse(proposed.text) as { services: { web: Record<string, unknown> } }
  return { ...proposed, web: services.web }
}

function django(settings: string, packages = 'django'): Files {
  return {
    'requirements.txt': packages,
    'manage.py': 'os.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")',
    'shop/wsgi.py': '',
    'shop/settings.py': settings,
  }
}

function flask(code: string): Files {
  return {
    'requirements.txt': 'flask\nflask-sqlalchemy',
    'app.py': `from flask_sqlalchemy import SQLAlchemy\napp = Flask(__name__)\ndb = SQLAlchemy(app)\n${code}\n`,
  }
}

test('a new Django project gets a key, its host and a lasting database without an edit', async (t) => {
  const { web, steps } = await propose(t, django(SETTINGS))

  assert.deepEqual(steps, [])
  assert.partialDeepStrictEqual(web, {
    keep: { 'db.sqlite3': 'data' },
    release: 'python3 manage.py migrate --noinput',
    secrets: { DJANGO_OVERRIDE_SECRET_KEY: { generate: true } },
    env: {
      DJANGO_OVERRIDE_ALLOWED_HOSTS: '{host:web}',
      DJANGO_OVERRIDE_DEBUG: 'false',
      DJANGO_OVERRIDE_SERVE_STATIC: 'true',
    },
  })
})

test("an app's own Dockerfile gets warnings instead of overrides that it would ignore", async (t) => {
  const { text, steps } = await propose(t, { ...django(SETTINGS), Dockerfile: 'FROM a\nWORKDIR /app\nCMD gunicorn' })

  assert.doesNotMatch(text, /DJANGO_OVERRIDE/)
  assert.match(steps.join(), /SECRET_KEY.*ALLOWED_HOSTS.*DEBUG/)
})

const PUBLIC_ROUTE = 'urlpatterns += static(settings.MEDIA_URL, document_root=settings.MEDIA_ROOT)\n'

test('uploads are served and called public if the URLs of the app publish them', async (t) => {
  const plain = await propose(t, { ...django(SETTINGS + MEDIA), 'shop/urls.py': PUBLIC_ROUTE })
  assert.partialDeepStrictEqual(plain.web, { volumes: ['media:var/media'], serve: { '/files': 'media' } })
  assert.match(plain.summary.join(), /makes those files public/)

  const wagtail = await propose(t, { ...django(SETTINGS + MEDIA, 'django\nwagtail'), 'shop/urls.py': PUBLIC_ROUTE })
  assert.ok(Object.keys(wagtail.web['serve'] as object).every((path) => path.endsWith('images')))
})

test('any other uploads stay private, and the user learns the line that publishes them', async (t) => {
  const routes = [
    '',
    `# ${PUBLIC_ROUTE}`,
    `'''Example:\n${PUBLIC_ROUTE}'''`,
    'urlpatterns += static(settings.STATIC_URL, document_root=settings.STATIC_ROOT)',
    'urlpatterns += static(settings.MEDIA_URL, view=login_required(serve), document_root=settings.MEDIA_ROOT)',
    'urlpatterns += static(settings.MEDIA_URL + "logos/", document_root=settings.MEDIA_ROOT / "logos")',
    `${PUBLIC_ROUTE}def download(request, name):\n    return FileResponse(default_storage.open(name))`,
    `${PUBLIC_ROUTE}MIDDLEWARE = ["django.contrib.auth.middleware.LoginRequiredMiddleware"]`,
  ]
  for (const urls of routes) {
    const { web, steps } = await propose(t, { ...django(SETTINGS + MEDIA), 'shop/urls.py': urls })

    assert.equal(web['serve'], undefined, urls)
    assert.match(steps.join(), /stay private.*add "serve: \{ \/files: media \}"/, urls)
  }
})

test('an app with its own view at MEDIA_URL gets neither "serve" nor a question', async (t) => {
  const urls = `path("files/<path:name>", private)\n${PUBLIC_ROUTE}`
  const { web, steps } = await propose(t, { ...django(SETTINGS + MEDIA), 'shop/urls.py': urls })

  assert.deepEqual([web['serve'], steps], [undefined, []])
})

test('at a terminal, only "yes" makes uploads public', async (t) => {
  for (const answer of ['y', 'Yes', 'n', '', 'maybe']) {
    const cli = { input: Readable.from([`${answer}\n`]), stderr: { write: () => true } } as unknown as CliContext
    const { web } = await propose(t, django(SETTINGS + MEDIA), (proposal) => askQuestions(cli, {}, proposal))

    assert.deepEqual(web['serve'], /^y/i.test(answer) ? { '/files': 'media' } : undefined, answer)
  }
})

test("New project's button makes the uploads public", async (t) => {
  const { text, setup } = await propose(t, django(SETTINGS + MEDIA))
  const edits = setup.warnings.flatMap(({ fix }) => fix?.edits ?? [])

  assert.partialDeepStrictEqual(parse(applyEdits(text, edits)), { services: { web: { serve: { '/files': 'media' } } } })
})

test('file fields without MEDIA_ROOT get a volume, which stays private', async (t) => {
  const { web } = await propose(t, { ...django(SETTINGS), 'shop/models.py': 'photo = models.ImageField()' })

  assert.partialDeepStrictEqual(web, { volumes: ['media'], env: { DJANGO_OVERRIDE_MEDIA_ROOT: '{volume:media}' } })
  assert.equal(web['serve'], undefined)
})

test('databases and upload folders are kept wherever the code computes their paths', async (t) => {
  const here = 'here = os.path.abspath(os.path.dirname(__file__))\n'
  const fixed = flask(`${here}SQLALCHEMY_DATABASE_URI = "sqlite:///" + \\\n  os.path.join(here, "app.db")`)
  const cases: [Files, object][] = [
    [flask('app.config["SQLALCHEMY_DATABASE_URI"] = "sqlite:///site.db"'), { volumes: ['data:instance'] }],
    [fixed, { keep: { 'app.db': 'data' } }],
    [{ ...fixed, 'requirements.txt': 'flask\nflask-sqlalchemy\npsycopg2' }, { keep: { 'app.db': 'data' } }],
    [flask('UPLOAD_FOLDER = os.path.join(app.root_path, "static", "pics")'), { volumes: ['uploads:static/pics'] }],
    [flask('SHOP_UPLOAD_PATH = Path(__file__).parents[0] / "uploads"'), { volumes: ['uploads:uploads'] }],
    [flask('UPLOAD_DIR = os.getenv("FILES", "files")'), { volumes: ['uploads:files'] }],
    [flask('UPLOAD_FOLDER = os.path.join(app.instance_path, "files")'), { volumes: ['instance:instance'] }],
    [
      {
        'requirements.txt': 'fastapi\nsqlmodel',
        'main.py': 'name = "heroes.db"\nurl = f"sqlite:///{name}"\nengine = create_engine(url)\napp = FastAPI()',
      },
      { keep: { 'heroes.db': 'data' } },
    ],
  ]
  for (const [files, expected] of cases) assert.partialDeepStrictEqual((await propose(t, files)).web, expected)
})

test('a path that is circular, unknown or outside the app gets no volume', async (t) => {
  for (const expression of ['A\nA = B + B\nB = A + A', 'choose("files")', '"../files"', '"/srv/files"', '(((']) {
    const { web } = await propose(t, flask(`UPLOAD_FOLDER = ${expression}`))
    assert.equal(web['volumes'], undefined, expression)
  }
})

test("the variable that selects Flask's settings is set to the code's name for production", async (t) => {
  const byKey = await propose(t, flask('all = {"prod": A}\nall[os.getenv("FLASK_CONFIG") or "default"]'))
  assert.deepEqual(byKey.web['env'], { FLASK_CONFIG: 'prod' })

  const byClass = await propose(t, flask('class ProdConfig: pass\nos.getenv("APP_SETTINGS", "config.DevConfig")'))
  assert.deepEqual(byClass.web['env'], { APP_SETTINGS: 'config.ProdConfig' })
})

test('tables that the server does not create get a warning, and no guessed command', async (t) => {
  const setups = [
    '@app.cli.command("init-app")\ndef prepare():\n    db.create_all()',
    'if __name__ == "__main__":\n    db.create_all()\n    app.run()',
  ]

  for (const setup of setups) {
    const { web, steps } = await propose(t, flask(`SQLALCHEMY_DATABASE_URI = "sqlite:///a.db"\n${setup}`))
    assert.equal(web['release'], undefined)
    assert.match(steps.join(), /no migration was found/)
  }
})

test("Pydantic's nested settings get the database, a key and the host", async (t) => {
  const config = `class Security(BaseModel):
    jwt_secret_key: SecretStr = SecretStr("public")
    allowed_hosts: list[str] = ["localhost"]
    backend_cors_origins: list[AnyHttpUrl] = []
class Database(BaseModel):
    hostname: str = "postgres"
    password: SecretStr
    port: int = 5432
class Settings(BaseSettings):
    security: Security = Field(default_factory=Security)
    database: Database
    model_config = SettingsConfigDict(env_nested_delimiter="__")
`
  const { web, text } = await propose(t, {
    'requirements.txt': 'fastapi\nsqlalchemy\nasyncpg',
    'main.py': 'app = FastAPI()',
    'config.py': config,
    'alembic.ini': '',
    '.env.example': 'SECURITY__BACKEND_CORS_ORIGINS=["http://localhost:3000"]',
  })

  assert.deepEqual(web['secrets'], { SECURITY__JWT_SECRET_KEY: { generate: true } })
  assert.deepEqual(web['env'], {
    DATABASE__HOSTNAME: '{url:db.host}',
    DATABASE__PORT: '{url:db.port}',
    DATABASE__PASSWORD: '{url:db.password}',
    SECURITY__ALLOWED_HOSTS: '["{host:web}"]',
  })
  assert.doesNotMatch(text, /Before the first deploy/)
})

test("a Pipenv script in render.yaml's build becomes the release, and the Pipfile's version wins", async (t) => {
  const { web, steps } = await propose(t, {
    'app.py': 'app = Flask(__name__)',
    Pipfile: '[packages]\nflask = "*"\n[requires]\npython_version = "3.13"\n[scripts]\nupgrade = "flask db upgrade"',
    'render.yaml': `services:
  - type: web
    name: web
    buildCommand: pipenv install && pipenv run upgrade
    envVars: [{ key: PYTHON_VERSION, value: 3.10.6 }]`,
  })

  assert.partialDeepStrictEqual(web, { build: true, release: 'flask db upgrade' })
  assert.doesNotMatch(steps.join(), /3\.10/)
})
