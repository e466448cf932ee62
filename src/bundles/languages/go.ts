import { goTargets } from '../build/commands.ts'
import { APP_FOLDER, APP_HOME, type Template } from './template.ts'

/** The final image has the source too, because many programs read their templates and migrations from it. */
export const go: Template = (app) => [
  `FROM golang:${app.version('go')} AS build`,
  ...app.packages(),
  ...app.node(),
  ...app.user(),
  `ENV GOMODCACHE=${APP_HOME}/.cache/modules GOTOOLCHAIN=auto`,
  ...app.steps({
    install: [],
    build: goTargets(app.source, app.folder).map(({ name, from }) => `go build -trimpath -o bin/${name} ${from}`),
  }),
  '',
  'FROM debian:stable-slim',
  ...app.packages(),
  'COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/',
  ...app.user(),
  `COPY --from=build --chown=app:app ${APP_FOLDER} .`,
  `ENV PATH=${APP_FOLDER}/bin:$PATH`,
]
