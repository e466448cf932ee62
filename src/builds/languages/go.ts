import { assetBuild } from '../generators/assets.ts'
import { generatorCommands, goTargets } from '../tool/go-commands.ts'
import { goModuleName } from '../detect/compiled-apps.ts'
import { procfileOf } from '../detect/procfile.ts'
import { FROM_BUILD, PACKAGE_CACHE, type Template, type TemplateApp } from './template.ts'

/** The final image has the source too, because many programs read their templates and migrations from it. */
export const go: Template = (app) => {
  const assets = assetBuild(app.source)
  const generators = app.linesOf(generatorCommands(app.source, assets))
  const programs = targetsOf(app).map(({ name, from }) => `go build -trimpath -o bin/${name} ${from}`)

  return [
    `FROM golang:${app.version('go')} AS build`,
    ...app.packages(),
    ...app.node(app.has('package.json') || assets.commands.length > 0),
    ...app.user(),
    `ENV GOMODCACHE=${PACKAGE_CACHE}/modules GOCACHE=${PACKAGE_CACHE}/go GOTOOLCHAIN=auto`,
    ...app.steps({ isBuildStage: true, install: [], frontends: assets.commands, build: [...generators, ...programs] }),
    '',
    'FROM debian:stable-slim',
    'COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/',
    app.timeZones(),
    ...app.packages(),
    ...app.user(),
    ...FROM_BUILD,
    ...app.volumes(),
    `ENV PATH=${app.directory}/bin:$PATH`,
  ]
}

/** A command may know the server by the name of its folder, as `go install` would name it. */
function targetsOf({ source, folder, settings, notes }: TemplateApp): ReturnType<typeof goTargets> {
  const targets = goTargets(source, folder)
  const server = targets.find(({ name }) => name === goModuleName(folder))
  const line = settings.start ?? procfileOf(folder).get('web')
  if (!server && line === undefined)
    notes.push(
      `Warning: the server is not known. Set "command" to one of ${targets.map(({ name }) => `bin/${name}`).join(', ')}`,
    )
  const name = /\/([^/]+)$/.exec(server?.from ?? '')?.[1]
  return server && name && name !== server.name && line?.includes(name) ? [...targets, { ...server, name }] : targets
}
