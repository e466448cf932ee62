import { collectsStatic, hasOwnPackage, pythonInstallation } from '../tool/python-commands.ts'
import { dependencyNames } from '../detect/dependencies.ts'
import { text } from '../detect/project.ts'
import { startLine } from './start-line.ts'
import { PACKAGE_CACHE, type Template, TIME_ZONES } from './template.ts'

const VENV = '/opt/venv'
/** Package managers get their own environment, so that their dependencies do not mix with the app's. */
const TOOLS = '/opt/tools'
const EXPORTED = '/tmp/requirements.txt'
/** The Debian packages that a dependency needs, and the image lacks. */
const LIBRARIES = new Map([
  ['python-ldap', ['libldap2-dev', 'libsasl2-dev']],
  ['pdf2image', ['poppler-utils']],
  ['pydub', ['ffmpeg']],
  ['pytesseract', ['tesseract-ocr']],
  ['opencv-python', ['libgl1']],
  ['pyodbc', ['unixodbc-dev']],
])

export const python: Template = (app) => {
  const { folder } = app
  const { hasUv, exporter, wanted, notes } = pythonInstallation(folder)
  const dependencies = dependencyNames(folder)
  const tool = hasUv ? 'uv' : exporter?.packages
  const install = hasUv
    ? [`uv sync --locked --no-dev --inexact --compile-bytecode --link-mode copy --python ${VENV}/bin/python`]
    : exporter
      ? [
          exporter
            .calls(EXPORTED)
            .map((call) => `${exporter.tool} ${call}`)
            .join(' && '),
          `pip install --no-deps -r ${EXPORTED}${hasOwnPackage(folder) ? ' .' : ''}`,
        ]
      : wanted === undefined
        ? []
        : [`pip install ${wanted}`]
  const [server] = /\b(gunicorn|uvicorn)\b/.exec(app.settings.start ?? startLine(folder, 'python') ?? '') ?? []
  if (server && !dependencies.includes(server)) install.push(`command -v ${server} || pip install ${server}`)
  // Options and paths refer to other files.
  const namesFiles = /^[ \t]*(-(?!-hash)|\.|[^#\s]*(\/|\.(whl|gz|zip)\b))|file:/m.test(text(folder, 'requirements.txt'))
  app.notes.push(...notes)
  return [
    `FROM python:${app.version('python')}`,
    TIME_ZONES,
    ...app.packages(dependencies.flatMap((name) => LIBRARIES.get(name) ?? [])),
    ...(tool ? [`RUN python -m venv ${TOOLS} && ${TOOLS}/bin/pip install --no-cache-dir ${tool}`] : []),
    ...app.node(),
    ...app.user(VENV),
    `RUN python -m venv ${VENV}`,
    `ENV VIRTUAL_ENV=${VENV} PATH=${VENV}/bin:$PATH${tool ? `:${TOOLS}/bin` : ''} PYTHONUNBUFFERED=1${hasUv ? ` UV_NO_SYNC=1 UV_PROJECT_ENVIRONMENT=${VENV}` : ''}`,
    `ENV PIP_CACHE_DIR=${PACKAGE_CACHE}/pip${hasUv ? ` UV_CACHE_DIR=${PACKAGE_CACHE}/uv` : ''}`,
    '# Requests come from a gateway, which sets X-Forwarded-Proto.',
    'ENV FORWARDED_ALLOW_IPS=*',
    ...app.steps({
      inputs: !tool && !namesFiles && ['requirements.txt'],
      install,
      build: collectsStatic(app.source, folder) ? ['python manage.py collectstatic --noinput'] : [],
    }),
  ]
}
