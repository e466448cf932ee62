#!/bin/sh
# Generates a project in app/ with Quarkus's own plugin, and adds the code in src/. The plugin needs a newer Maven than Debian 12's.
set -e
mvn --batch-mode org.apache.maven.plugins:maven-dependency-plugin:3.8.1:unpack \
  -Dartifact=org.apache.maven:apache-maven:3.9.12:zip:bin -DoutputDirectory=maven
maven/apache-maven-3.9.12/bin/mvn --batch-mode io.quarkus:quarkus-maven-plugin:3.33.2:create -DquarkusRegistryClient=false \
  -DplatformGroupId=io.quarkus -DplatformArtifactId=quarkus-bom -DplatformVersion=3.33.2 \
  -DprojectGroupId=org.acme -DprojectArtifactId=app -DjavaVersion=17 -DnoCode \
  -Dextensions=rest-qute,hibernate-orm-panache,jdbc-postgresql,security-jpa
cp -R src app
rm -r maven
