import { PRODUCTION_DEFAULTS } from '../../service/index.ts'
import { dependencyNames } from '../detect/dependencies.ts'
import { collectsStatic, MANAGER_PACKAGES, pythonInstallation } from '../python/installation.ts'
import type { PackageManager } from '../python/installers.ts'
import { scriptFile } from '../python/script-file.ts'
import { writeLines } from './instructions.ts'
import { PACKAGE_CACHE, type Template } from './template.ts'

const VENV = '/opt/venv'
/** Package managers get their own environment, so that their dependencies do not mix with the app's. */
const TOOLS = '/opt/tools'
/** These make each manager use the app's environment as it is. */
const MANAGER_VARIABLES: Partial<Record<PackageManager, string>> = {
  uv: `UV_PROJECT_ENVIRONMENT=${VENV} UV_PYTHON=${VENV}/bin/python UV_NO_SYNC=1 UV_COMPILE_BYTECODE=1 UV_LINK_MODE=copy UV_CACHE_DIR=${PACKAGE_CACHE}/uv`,
  pdm: `PDM_PYTHON=${VENV}/bin/python PDM_CHECK_UPDATE=false`,
  pipenv: 'PIPENV_VERBOSITY=-1',
}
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
  const { folder, source } = app
  const { managers, dependencies, project, inputs, withIndex, notes } = pythonInstallation(source, app.settings)
  app.notes.push(...notes)

  const hasTools = managers.length > 0
  const tools = managers.map((name) => MANAGER_PACKAGES[name]).join(' ')
  return [
    `FROM python:${app.version('python')}`,
    app.timeZones(),
    ...app.packages(dependencyNames(folder).flatMap((name) => LIBRARIES.get(name) ?? [])),
    ...app.node(),
    ...app.user(VENV, ...(hasTools ? [TOOLS] : [])),
    `RUN python -m venv ${VENV}${hasTools ? ` ${TOOLS}` : ''}`,
    `ENV VIRTUAL_ENV=${VENV} PATH=${VENV}/bin:$PATH${hasTools ? `:${TOOLS}/bin` : ''} PYTHONUNBUFFERED=1`,
    [`ENV PIP_CACHE_DIR=${PACKAGE_CACHE}/pip`, ...managers.flatMap((name) => MANAGER_VARIABLES[name] ?? [])].join(' '),
    '# Requests come from a gateway, which sets X-Forwarded-Proto.',
    'ENV FORWARDED_ALLOW_IPS=*',
    ...runtimeModule(),
    ...app.steps({
      tools: hasTools ? [withIndex(`${TOOLS}/bin/pip install ${tools}`)] : [],
      inputs,
      install: dependencies,
      project,
      build: collectsStatic(source, folder) ? ['python manage.py collectstatic --noinput'] : [],
    }),
  ]
}

/** The module is part of the Dockerfile, so that a user who takes the file over needs nothing else. */
function runtimeModule(): string[] {
  const code = scriptFile('scripts/p2p_runtime.py')
    .split('\n')
    .filter((line) => !/^\s*(#|$)/.test(line))
  const packages = `"$(echo ${VENV}/lib/python*/site-packages)"`
  return [
    '',
    "# This module logs Django's errors. With the variable, it also gives gunicorn threads and makes cookies Secure.",
    `ENV ${PRODUCTION_DEFAULTS}=1`,
    writeLines(`${packages}/p2p_runtime.py`, code),
    `RUN echo 'import p2p_runtime' >${packages}/p2p_runtime.pth`,
  ]
}
