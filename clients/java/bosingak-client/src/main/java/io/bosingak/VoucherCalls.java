package io.bosingak;

import io.bosingak.internal.Checks;
import io.bosingak.json.Json;
import io.bosingak.json.Records;
import io.bosingak.model.Voucher;
import java.util.Map;

/** The calls about the voucher with one code. The setters apply to {@link #use()} and {@link #spend(long)}. */
public final class VoucherCalls {
    private final Context context;
    private final String code;
    private final Map<String, Object> use;

    VoucherCalls(Context context, String code) {
        this.context = context;
        this.code = code;
        use = Json.object("code", code);
    }

    /** Sets the shop that accepts the voucher. */
    public VoucherCalls shop(String shop) {
        use.put("shop", shop);
        return this;
    }

    /** Rejects a voucher of another sale or item with WRONG_ITEM. */
    public VoucherCalls onlyFor(String saleId, String itemId) {
        use.putAll(Map.of("saleId", saleId, "itemId", itemId));
        return this;
    }

    /** Rejects a ticket of another sale or show with WRONG_ITEM, and accepts this show's tickets before its day. */
    public VoucherCalls onlyForShow(String saleId, String show) {
        use.putAll(Map.of("saleId", saleId, "show", show));
        return this;
    }

    /** Sets the id of the use, by which it is retried and returned. It is random by default. */
    public VoucherCalls requestId(String requestId) {
        use.put("requestId", requestId);
        return this;
    }

    /** Returns the voucher. */
    public Voucher.Result get() {
        return Records.read(
                Voucher.Result.class,
                context.call("voucher.get", "POST", "vouchers/get", Json.object("code", code), null));
    }

    /** Uses a coupon or a ticket. */
    public Voucher.Result use() {
        return Records.read(Voucher.Result.class, context.change("voucher.use", "POST", "vouchers/use", use));
    }

    /** Spends an amount of a gift card. */
    public Voucher.Result spend(long amountWon) {
        Checks.require(amountWon > 0, "amountWon", "at least 1", amountWon);
        use.put("amountWon", amountWon);
        return use();
    }

    /** Undoes the use that had this request id. */
    public Voucher.Result returnUse(String useId) {
        Map<String, Object> body = Json.object("code", code, "useId", Checks.id("useId", useId));
        return Records.read(
                Voucher.Result.class, context.call("voucher.return", "POST", "vouchers/return", body, useId));
    }
}
