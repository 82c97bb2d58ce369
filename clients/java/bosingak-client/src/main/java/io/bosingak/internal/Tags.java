package io.bosingak.internal;

/** The tags of ids. Linked triggers share one tag, which puts them in one partition. */
public final class Tags {
    private Tags() {}

    /** Returns the text between the first opening brace and the next closing one, or the whole id if that is empty. */
    public static String of(String id) {
        int open = id.indexOf('{');
        int close = open < 0 ? -1 : id.indexOf('}', open);
        return close > open + 1 ? id.substring(open + 1, close) : id;
    }
}
