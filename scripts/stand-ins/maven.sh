#!/bin/sh
apt-get install default-jdk-headless maven libmaven-compiler-plugin-java libmaven-jar-plugin-java libmaven-resources-plugin-java \
  libmaven-shade-plugin-java libsurefire-java libjetty9-java libspring-web-servlet-java libspring-jdbc-java libpostgresql-jdbc-java
# Debian's own version names survive its updates.
cat >/etc/maven/settings.xml <<END
<settings>
  <mirrors><mirror><id>debian</id><mirrorOf>*</mirrorOf><url>file:///usr/share/maven-repo</url></mirror></mirrors>
  <profiles><profile>
    <activation><activeByDefault>true</activeByDefault></activation>
    <properties><jetty.version>9.x</jetty.version><postgresql.version>debian</postgresql.version></properties>
  </profile></profiles>
</settings>
END
rm -r /usr/lib/jvm/java-21-*/jmods
