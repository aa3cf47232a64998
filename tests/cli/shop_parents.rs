//! Rows of products whose units are also in the rows of their variants.

use crate::import::{import, import_despite, notes};
use crate::with_ledger::shop;

/// Returns the notes of a dry run. `names` has the headers that are joined into a name.
fn noted(url: &str, names: &str, file: &str, has_parent: bool) -> String {
    let columns = names.split('/').map(|name| format!("--column=item={name}"));
    let columns = Vec::from_iter(columns);
    let mut flags = vec!["--dry-run", "--skip-invalid", "--repeated=sum", "--column=total=Units"];
    flags.extend(columns.iter().map(String::as_str));
    if has_parent {
        return notes(&import_despite(url, "parents", &flags, file));
    }
    notes(&import(url, &flags, file, 0))
}

#[test]
fn parent_that_counts_beside_its_variants_is_named_by_its_row() {
    let url = shop();
    for (names, file, row) in [
        ("Offer/Kind", "Offer,Kind,Units\n7,Size=S;M,7\n7,Size=S,3\n7,Size=M,4", 2),
        ("Offer/Kind", "Offer,Kind,Units\n7,S,3\n8,S,1\n7,M,4\n7,\"S, M, L\",9", 5),
        ("Listing", "Listing,Options,Units\n7,Size=S;M,7\n7,Size=S,3\n7,Size=M,4", 2),
        ("Artikel/Größe", "Artikel;Größe;Units\nHemd;;8\nHemd;S;3\nHemd;M;4", 2),
        ("SKU", "SKU;Nom;Taille;Units\na;Pull;S;3\nb;Pull;M;4\nc;Pull;Toutes;7", 4),
        ("SKU", "Item number,SKU,Variation details,Units\n7,p,S|M,7\n7,a,S,3\n7,b,M,4", 2),
        ("SKU", "ID,SKU,Parent,Units\n1,a,id:2,3\n2,p,,9", 3),
        ("Nr", "id;parent_id;Nr;Units\n2;;1;9\n3;2;5;3\n4;;6;1", 2),
        ("SKU", "SKU,Vaterartikel,Units\np,,9\na,p,3", 2),
        ("SKU", "SKU,parent_child,Units\na,Child,3\np,Parent,9", 3),
        ("SKU", "SKU,Relationship,Units\nx,,1\np,,9\na,Variation,3", 3),
        ("SKU", "SKU,Type,Units\na,simple,3\np,configurable,9", 3),
        ("SKU", "SKU,Row type,Units\nx,Product,1\np,Product,7\na,SKU,3\nb,SKU,4", 3),
        ("SKU", "SKU,Units\nSW1,7\nSW1.1,3\nSW1.2,4", 2),
    ] {
        let noted = noted(&url, names, file, true);
        let named = noted.lines().find(|note| note.contains("beside its variants"));
        let named = named.unwrap_or_else(|| panic!("{file}: {noted}"));
        assert!(named.contains(&format!("in row {row} (")), "{file}: {named}");
        assert!(!named.contains("), row"), "{file}: {named}");
    }
}

#[test]
fn rows_with_their_own_units_get_no_note() {
    let url = shop();
    for (names, file) in [
        ("Offer/Size", "Offer,Size,Units\n7,S,2\n7,M,1\n7,L,1"),
        ("Offer/Size", "Offer,Size,Units\n7,S;M,0\n7,S,3\n7,M,4"),
        ("Offer/Size", "Offer;Size;Units\n7;1,5 kg;9\n7;1 kg;3\n7;5 kg;4"),
        ("Offer/Colour", "Offer,Colour,Units\n7,Black/White,9\n7,Black,3\n7,White,4"),
        ("SKU/Location", "SKU,Location,Units\na,,9\na,north,3\na,south,4"),
        ("SKU", "SKU,Type,Parent,Units\np,variable,,9\na,variation,p,parent"),
        ("SKU", "SKU,Parent,Units\na,a,9\nb,q,3\nc,q,4"),
        ("SKU", "SKU,Type,Units\nx,simple,9\na,variant,3"),
        ("SKU", "SKU,Units\nmug,9\nmug-lid,3\nmug-box,4"),
    ] {
        let noted = noted(&url, names, file, false);
        assert!(!noted.contains("variants"), "{file}: {noted}");
    }
}
