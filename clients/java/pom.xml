<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 https://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <groupId>io.bosingak</groupId>
  <artifactId>bosingak-parent</artifactId>
  <version>0.8.0</version>
  <packaging>pom</packaging>
  <name>Bosingak parent</name>
  <description>Java libraries for the Bosingak job scheduler</description>

  <licenses>
    <license>
      <name>Apache-2.0</name>
      <url>https://www.apache.org/licenses/LICENSE-2.0</url>
    </license>
  </licenses>

  <!-- Maven Central also requires url and scm. scripts/stamp-libraries adds them from BOSINGAK_PUBLIC_URL. -->
  <developers>
    <developer>
      <name>The Bosingak authors</name>
    </developer>
  </developers>

  <modules>
    <module>bosingak-client</module>
    <module>bosingak-test</module>
    <module>tests</module>
    <module>bosingak-spring-boot-starter</module>
  </modules>

  <!-- There is no dependencyManagement here, because it would override the BOM that a module imports. -->
  <properties>
    <maven.compiler.release>17</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <project.build.outputTimestamp>2026-01-01T00:00:00Z</project.build.outputTimestamp>
    <argLine>-XX:TieredStopAtLevel=1 -XX:+UseSerialGC</argLine>
    <boot3.version>3.5.16</boot3.version>
    <boot4.version>4.2.1</boot4.version>
    <jackson3.version>3.1.9</jackson3.version>
    <junit.version>5.12.2</junit.version>
    <slf4j.version>2.0.17</slf4j.version>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin>
          <artifactId>maven-resources-plugin</artifactId>
          <version>3.3.1</version>
        </plugin>
        <plugin>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.14.0</version>
          <configuration>
            <parameters>true</parameters>
            <showWarnings>true</showWarnings>
            <compilerArgs>
              <arg>-Xlint:all</arg>
              <arg>-Werror</arg>
              <!-- Without this, each package-info.java looks stale, and every build compiles everything. -->
              <arg>-Xpkginfo:always</arg>
            </compilerArgs>
          </configuration>
        </plugin>
        <plugin>
          <artifactId>maven-surefire-plugin</artifactId>
          <version>3.5.3</version>
          <configuration>
            <failIfNoSpecifiedTests>false</failIfNoSpecifiedTests>
          </configuration>
        </plugin>
        <plugin>
          <artifactId>maven-jar-plugin</artifactId>
          <version>3.4.2</version>
        </plugin>
        <plugin>
          <artifactId>maven-install-plugin</artifactId>
          <version>3.1.4</version>
        </plugin>
      </plugins>
    </pluginManagement>
    <plugins>
      <plugin>
        <artifactId>maven-source-plugin</artifactId>
        <version>3.3.1</version>
        <executions>
          <execution>
            <goals>
              <goal>jar-no-fork</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-javadoc-plugin</artifactId>
        <version>3.11.2</version>
        <configuration>
          <doclint>all,-missing</doclint>
          <quiet>true</quiet>
          <detectOfflineLinks>false</detectOfflineLinks>
          <excludePackageNames>io.bosingak.internal:io.bosingak.json:io.bosingak.spring.test</excludePackageNames>
        </configuration>
        <executions>
          <execution>
            <goals>
              <goal>jar</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <profile>
      <id>bench</id>
      <modules>
        <module>benchmark</module>
      </modules>
    </profile>
    <!-- These modules install nothing, so `mvn install -DskipTests` leaves them and their dependencies out. -->
    <profile>
      <id>applications</id>
      <activation>
        <property>
          <name>!skipTests</name>
        </property>
      </activation>
      <modules>
        <module>spring-boot-4-tests</module>
        <module>guide</module>
        <module>example</module>
      </modules>
    </profile>
    <!-- `mvn -Plint test-compile` checks the format, bug patterns and Javadoc. `mvn -Plint spotless:apply` formats. -->
    <profile>
      <id>lint</id>
      <modules>
        <module>benchmark</module>
      </modules>
      <build>
        <!-- Classes from an ordinary build would count as checked. -->
        <directory>${project.basedir}/target/lint</directory>
        <plugins>
          <plugin>
            <groupId>com.diffplug.spotless</groupId>
            <artifactId>spotless-maven-plugin</artifactId>
            <version>2.46.1</version>
            <configuration>
              <java>
                <palantirJavaFormat>
                  <version>2.71.0</version>
                </palantirJavaFormat>
              </java>
            </configuration>
            <executions>
              <execution>
                <phase>validate</phase>
                <goals>
                  <goal>check</goal>
                </goals>
              </execution>
            </executions>
          </plugin>
          <plugin>
            <artifactId>maven-compiler-plugin</artifactId>
            <configuration>
              <compilerArgs combine.children="append">
                <arg>-Xdoclint:all,-missing</arg>
                <arg>-XDcompilePolicy=simple</arg>
                <arg>--should-stop=ifError=FLOW</arg>
                <arg>-Xplugin:ErrorProne -XepDisableAllWarnings</arg>
              </compilerArgs>
              <annotationProcessorPaths>
                <path>
                  <groupId>com.google.errorprone</groupId>
                  <artifactId>error_prone_core</artifactId>
                  <!-- The last release that runs on JDK 17. -->
                  <version>2.42.0</version>
                </path>
              </annotationProcessorPaths>
            </configuration>
          </plugin>
        </plugins>
      </build>
    </profile>
    <!-- This compares each jar with the one in the folder released.jars. scripts/check-java-api reads the reports. -->
    <profile>
      <id>released-api</id>
      <activation>
        <property>
          <name>released.jars</name>
        </property>
      </activation>
      <build>
        <plugins>
          <plugin>
            <groupId>com.github.siom79.japicmp</groupId>
            <artifactId>japicmp-maven-plugin</artifactId>
            <version>0.27.0</version>
            <configuration>
              <oldVersion>
                <file>
                  <path>${released.jars}/${project.artifactId}.jar</path>
                </file>
              </oldVersion>
              <parameter>
                <ignoreMissingOldVersion>false</ignoreMissingOldVersion>
                <onlyModified>true</onlyModified>
                <!--
                  The packages that the Javadoc leaves out. japicmp takes a new element of an annotation for an abstract
                  method. If it has a default, list it here, as in io.bosingak.spring.TriggerHandler#name(),
                  and delete that line after the release.
                -->
                <excludes>
                  <exclude>io.bosingak.internal</exclude>
                  <exclude>io.bosingak.json</exclude>
                  <exclude>io.bosingak.spring.test</exclude>
                </excludes>
              </parameter>
            </configuration>
            <executions>
              <execution>
                <phase>package</phase>
                <goals>
                  <goal>cmp</goal>
                </goals>
              </execution>
            </executions>
          </plugin>
        </plugins>
      </build>
    </profile>
  </profiles>
</project>
