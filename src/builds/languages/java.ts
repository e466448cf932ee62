import { assetBuild } from '../generators/assets.ts'
import { embeddedFrontends } from '../generators/frontends.ts'
import { javaBuild } from '../tool/java-commands.ts'
import { procfileOf } from '../detect/procfile.ts'
import { FROM_BUILD, PACKAGE_CACHE, type Template } from './template.ts'

/** The name of a JAR is known only after the build. It has to be the only one with a main class, apart from smaller ones in the same folder. */
const LINK_JAR = [
  'RUN find . -path "*/quarkus-app/quarkus-run.jar" | grep . >/tmp/jars',
  String.raw`|| find . -regex '.*/\(target\|build/libs\)/[^/]*\.[jw]ar' -exec ls -S {} + | while read -r jar; do`,
  `(cd "$(mktemp -d)" && jar xf "$OLDPWD/$jar" META-INF/MANIFEST.MF && grep -qs ^Main-Class META-INF/*) && echo "$jar"; done >/tmp/jars;`,
  `if [ "$(sed 's|/[^/]*$||' /tmp/jars | sort -u | wc -l)" = 1 ]; then ln -sfv "$(head -n 1 /tmp/jars)" app.jar;`,
  `else echo 'Expected one executable JAR, but found:' $(grep . /tmp/jars || echo none); exit 1; fi`,
].join(' \\\n    ')

export const java: Template = (app) => {
  const version = app.version('java')
  const isMaven = app.has('pom.xml')
  const hasCommand = app.settings.start !== undefined || procfileOf(app.folder).has('web')
  const assets = assetBuild(app.source).commands
  const needsNode = app.has('package.json') || assets.length > 0 || embeddedFrontends(app.folder).length > 0

  return [
    `FROM ${isMaven ? `maven:3-eclipse-temurin-${version}` : `gradle:jdk${version}`} AS build`,
    'USER root',
    // The wrapper's checksum is that of the ZIP file.
    ...app.packages([
      ...(javaBuild(app.folder).includes('mvnw') ? ['unzip'] : []),
      ...(needsNode ? ['libatomic1'] : []),
    ]),
    ...app.node(needsNode),
    ...app.user(),
    // Older wrappers take the image's MAVEN_CONFIG for an argument.
    isMaven
      ? `ENV MAVEN_CONFIG= MAVEN_USER_HOME=${PACKAGE_CACHE}/maven MAVEN_OPTS=-Dmaven.repo.local=${PACKAGE_CACHE}/maven/repository`
      : `ENV GRADLE_USER_HOME=${PACKAGE_CACHE}/gradle`,
    ...app.steps({ isBuildStage: true, install: [], frontends: assets, build: [javaBuild(app.folder)] }),
    ...(hasCommand ? [] : [LINK_JAR]),
    '',
    `FROM eclipse-temurin:${version}-jre`,
    ...app.packages(),
    ...app.user(),
    ...FROM_BUILD,
    ...app.volumes(),
  ]
}
