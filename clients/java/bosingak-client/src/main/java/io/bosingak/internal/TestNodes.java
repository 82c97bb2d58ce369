package io.bosingak.internal;

import java.util.ArrayDeque;
import java.util.Deque;
import org.jspecify.annotations.Nullable;

/**
 * The connections to the nodes that tests have started in this JVM. The current one gets the requests of clients
 * without an explicit address, so that a test cannot reach the cluster of the developer's shell.
 */
public final class TestNodes {
    private static final Deque<Transport> RUNNING = new ArrayDeque<>();

    private TestNodes() {}

    public static synchronized void makeCurrent(Transport node) {
        RUNNING.remove(node);
        RUNNING.addFirst(node);
    }

    public static synchronized void remove(Transport node) {
        RUNNING.remove(node);
    }

    static synchronized @Nullable Transport current() {
        return RUNNING.peekFirst();
    }
}
