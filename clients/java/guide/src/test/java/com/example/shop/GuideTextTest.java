package com.example.shop;

import static org.assertj.core.api.Assertions.assertThat;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;

/** Checks that the guide's code is the code of this module. */
class GuideTextTest {
    /** Returns the code blocks of the English guide that have this language. */
    static List<String> blocks(String language) throws IOException {
        return find("(?ms)^```" + language + "\n(.*?)^```", page("spring.md"));
    }

    /** Returns the paths of the Java files that the English guide names. */
    static List<String> files() throws IOException {
        return find("`(src/[\\w/]+\\.java)`", page("spring.md"));
    }

    @Test
    void bothLanguagesHaveTheSameCode() throws IOException {
        String block = "(?ms)^```(.*?)^```";
        assertThat(find(block, page("spring.ko.md"))).isNotEmpty().isEqualTo(find(block, page("spring.md")));
    }

    @Test
    void eachJavaBlockIsTheFileThatTheTextNames() throws IOException {
        List<String> files = files();
        assertThat(find("`(src/[\\w/]+\\.java)`", page("spring.ko.md"))).isEqualTo(files);
        assertThat(blocks("java")).hasSameSizeAs(files);
        for (int i = 0; i < files.size(); i++) {
            assertThat(blocks("java").get(i)).isEqualTo(Files.readString(Path.of(files.get(i))));
        }
        assertThat(Path.of("src/main/java/com/example/shop").toFile().listFiles())
                .allSatisfy(file -> assertThat(files).contains(file.toString()));
    }

    @Test
    void theBlocksAddUpToTheSchemaAndTheProperties() throws IOException {
        assertThat(Path.of("src/main/resources/schema.sql")).hasContent(String.join("\n", blocks("sql")));
        // The last block is for production.
        List<String> properties = blocks("properties");
        assertThat(Path.of("src/main/resources/application.properties"))
                .hasContent(String.join("\n", properties.subList(0, properties.size() - 1)));
    }

    @Test
    void theCoordinatesAreThoseOfThisBuild() throws IOException {
        String version = System.getProperty("bosingak.version");
        String boot = System.getProperty("boot.version");
        String maven = String.join("", blocks("xml"));
        String gradle = String.join("", blocks("groovy"));
        assertThat(find("<version>(.*?)<", maven)).containsExactly(boot, "1.0", version, version);
        assertThat(gradle).contains("version \"" + boot.substring(0, boot.lastIndexOf('.') + 1));
        assertThat(find("\"io.bosingak:.*:(.*)\"", gradle)).containsExactly(version, version);

        String dependency = "(?s)<dependency>.*?<artifactId>(.*?)<";
        assertThat(find(dependency, Files.readString(Path.of("pom.xml"))))
                .filteredOn(name -> !List.of("quartz", "db-scheduler", "spring-context-support")
                        .contains(name))
                .filteredOn(name -> !name.matches("spring-boot-dependencies|h2|mysql-.*|.*kafka.*"))
                .containsExactlyInAnyOrderElementsOf(find(dependency, maven));
        assertThat(find("\"[\\w.]+:([\\w-]+)", gradle)).containsAll(find(dependency, maven));
    }

    @Test
    void thePomHasThePluginThatMakesItsJarExecutable() throws IOException {
        assertThat(find("(?s)<plugin>.*?<artifactId>(.*?)<", String.join("", blocks("xml"))))
                .contains("spring-boot-maven-plugin");
    }

    private static String page(String name) throws IOException {
        return Files.readString(Path.of("../../../docs/guides", name));
    }

    private static List<String> find(String pattern, String text) {
        return Pattern.compile(pattern)
                .matcher(text)
                .results()
                .map(match -> match.group(1))
                .toList();
    }
}
