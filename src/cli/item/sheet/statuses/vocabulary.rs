//! The words with which shops say whether a product is for sale.

use crate::item::sheet::words::{has_only_words, has_word, is_listed};

/// Headers whose values name a state.
const STATES: &str = "status state statut état etat estado stato artikelstatus produktstatus \
    verkaufsstatus angebotsstatus lieferstatus visibility sichtbarkeit visibilité visibilidad \
    visibilità zichtbaarheid availability verfügbarkeit disponibilité lifecycle";
/// Headers under which `yes` means that the product is for sale, and cells that say so.
const SHOWN: &str = "active isactive enabled enable published publish visible live listed show \
    shown display sellable saleable salable purchasable orderable for-sale for-order can-be-sold \
    allow-purchase* aktiv aktiviert sichtbar veröffentlicht freigegeben freigabe anzeigen \
    bestellbar verkäuflich actif activé publié affiché en-vente en-ligne activo publicado attivo \
    pubblicato visibile actief zichtbaar gepubliceerd ativo aktywny";
/// Like [`SHOWN`], but a number under such a header may be the stock of a location.
const CHANNELS: &str = "online web webshop onlineshop shop";
/// Like [`SHOWN`], but a number under such a header is a quantity.
const STOCKED: &str = "available in-stock instock verfügbar lieferbar auf-lager disponible \
    en-stock disponibile";
/// Headers under which `yes` means that the product is not for sale, and cells that say so.
const HIDDEN: &str = "hidden hide invisible inactive disabled deactivated draft archived \
    unpublished unlisted delisted offline private discontinued deleted trash ended expired retired \
    obsolete blocked suspended suppressed paused unavailable sold-out out-of-stock outofstock \
    inaktiv deaktiviert versteckt ausgeblendet unsichtbar entwurf archiviert gesperrt gelöscht \
    ausgelistet ausverkauft beendet privat inactif désactivé désactivée masqué caché brouillon \
    archivé supprimé épuisé hors-ligne inactivo oculto borrador archivado descatalogado agotado \
    inattivo nascosto bozza esaurito inactief verborgen uitverkocht";
/// Cells that mean "not for sale" only under a header that names a state.
const WITHHELD: &str = "pending* incomplete closed scheduled future coming-soon none nowhere \
    nirgends nulle-part concept";
/// Other cells of products that are for sale. Magento sells a variant through its parent's page.
const USUAL: &str = "ok new used refurbished neu gebraucht neuf occasion both everywhere catalog* \
    search public global low* backorder* on-backorder onbackorder preorder pre-order \
    not-visible-individually überall partout";
const NEGATIONS: &str = "not non nicht pas no niet";
const YES: &str = "yes y true t on x ja j wahr oui o vrai sí si sì sim verdadero vero waar tak";
const NO: &str = "no n false f off nein falsch non faux falso nee onwaar não nie";
/// Words of a header that do not change its subject.
const FILLERS: &str = "is in im on for sale order stock catalog store product item \
    listing variant article artikel produkt produit du en ligne vente yes no y n ja nein";
/// Headers that describe something else than the sale of the product.
const OTHER_SUBJECTS: &str = "tax* steuer* vat tva alert* backorder* review* comment* featured \
    price* preis* prix discount* promo* on-sale image* bild* attribute* option* shipping versand* \
    sync* track* manage* config qty quantity date datum from until since at message label text \
    url name title seo gift when only order-status payment* condition action";

/// The kind of column that a header announces.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StatusHeader {
    /// Its values name a state.
    State,
    /// `yes` means that the product is for sale.
    Shown,
    /// Like `Shown`, but its numbers may be the stock of a location.
    Channel,
    /// Like `Shown`, but its numbers are quantities.
    Stocked,
    /// `yes` means that the product is not for sale.
    Hidden,
    /// Only its values can show that it is a status.
    Other,
}

/// The meaning of a cell for the sale of its product.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StatusMeaning {
    ForSale,
    OffSale,
    Unknown,
}

impl StatusHeader {
    /// Returns `None` for a header that has another subject, such as `Tax status`.
    pub(super) fn of(name: &str) -> Option<StatusHeader> {
        if has_word(name, OTHER_SUBJECTS) {
            return None;
        }
        // A remark negates nothing, as in Shopify's `Available (not editable)`.
        let subject = name.split_once('(').map_or(name, |(subject, _)| subject);
        let is_negated = has_word(subject, "not nicht pas niet");
        let is_shown = has_word(name, SHOWN);
        Some(if has_word(name, STATES) {
            StatusHeader::State
        } else if is_negated && says_shown(name) {
            StatusHeader::Hidden
        } else if is_shown || (is_negated && has_word(name, HIDDEN)) {
            StatusHeader::Shown
        } else if has_word(name, HIDDEN) && !has_word(name, "unavailable") {
            StatusHeader::Hidden
        } else if has_word(name, STOCKED) {
            StatusHeader::Stocked
        } else if has_word(name, CHANNELS) {
            StatusHeader::Channel
        } else {
            StatusHeader::Other
        })
    }

    /// Reads a value that is not empty, as `conditions::comparable` spells it.
    pub(super) fn meaning(self, value: &str) -> StatusMeaning {
        let answer = match value.parse::<i64>() {
            Ok(_) if self == StatusHeader::Stocked => return StatusMeaning::Unknown,
            Ok(1) => true,
            Ok(-1 | 0) => false,
            Ok(_) => return StatusMeaning::Unknown,
            Err(_) if is_listed(value, YES) || ["✓", "✔"].contains(&value) => true,
            Err(_) if is_listed(value, NO) => false,
            Err(_) => return self.meaning_of_words(value),
        };
        if self == StatusHeader::Other {
            StatusMeaning::Unknown
        } else if answer == (self == StatusHeader::Hidden) {
            StatusMeaning::OffSale
        } else {
            StatusMeaning::ForSale
        }
    }

    fn meaning_of_words(self, value: &str) -> StatusMeaning {
        let is_other = self == StatusHeader::Other;
        // A product's name or category may contain any word.
        let says = |list| if is_other { is_listed(value, list) } else { has_word(value, list) };
        if is_listed(value, USUAL) {
            StatusMeaning::ForSale
        } else if says(HIDDEN)
            || (has_word(value, NEGATIONS) && says_shown(value))
            || (!is_other && is_listed(value, WITHHELD))
        {
            StatusMeaning::OffSale
        } else if [SHOWN, CHANNELS, STOCKED].into_iter().any(says) {
            StatusMeaning::ForSale
        } else {
            StatusMeaning::Unknown
        }
    }
}

/// Returns whether a header has no word that could give it another subject.
pub(super) fn is_plain(name: &str) -> bool {
    has_only_words(name, &[STATES, SHOWN, CHANNELS, STOCKED, HIDDEN, NEGATIONS, FILLERS])
}

fn says_shown(text: &str) -> bool {
    [SHOWN, CHANNELS, STOCKED].into_iter().any(|list| has_word(text, list))
}
